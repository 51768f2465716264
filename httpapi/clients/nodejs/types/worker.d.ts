export { Worker };
/** A running worker, which a client's `work` returns. */
declare class Worker {
    #private;
    /** @param {() => Promise<void>} stop */
    constructor(stop: () => Promise<void>);
    /**
     * Takes no more jobs, and waits for the running ones. Jobs that outlast `stopTimeoutMs` are interrupted.
     * A handler may call this, but would wait for itself if it awaited it.
     * @throws {Error} Some jobs were still not answered five seconds after that, and will run again.
     */
    stop(): Promise<void>;
}
