export { Task };
export { TaskFailed };
export type Json<T> = unknown extends T ? T : T extends string | number | boolean | null | undefined ? T : T extends Function | bigint | symbol ? never : T extends readonly (infer Item)[] ? (Item[] extends T ? readonly Json<Item>[] : {
    [K in keyof T]: Json<T[K]>;
}) : {
    [K in keyof T]: Json<T[K]>;
};
/**
 * Is T where JSON brings a value back as it is, and `never` elsewhere. Lists have a branch of their own, by
 * which tsc can follow a type that contains itself.
 * @template T
 * @typedef {unknown extends T ? T : T extends string | number | boolean | null | undefined ? T
 *   : T extends Function | bigint | symbol ? never
 *   : T extends readonly (infer Item)[] ? (Item[] extends T ? readonly Json<Item>[] : {[K in keyof T]: Json<T[K]>})
 *   : {[K in keyof T]: Json<T[K]>}} Json
 */
/** A call was rejected or cancelled, or has used up its attempts. The message ends with its last trace. */
declare class TaskFailed extends Error {
}
/**
 * A function that workers run, with its arguments A and its return value R. Only `Tasks.task` makes one.
 * @template {unknown[]} A
 * @template R
 */
declare class Task<A extends unknown[], R> {
    #private;
    /**
     * @param {any} shared
     * @param {any} declared
     */
    constructor(shared: any, declared: any, delayMs?: number);
    /** @returns {string} */
    get name(): string;
    /**
     * Returns a copy whose calls are due after `delayMs`.
     * @param {{delayMs?: number | undefined}} options
     * @returns {Task<A, R>}
     * @throws {TypeError | RangeError} An option is invalid.
     */
    using(options: {
        delayMs?: number | undefined;
    }): Task<A, R>;
    /**
     * Publishes a call, and returns its id. If a unique queue has an unfinished call with these arguments, it
     * only returns the id of that one.
     * @param {{[K in keyof A]: Json<A[K]>}} args
     * @returns {Promise<string>}
     * @throws {RequestError} The mesh has not accepted the call. If `unconfirmed` is set, it may still run.
     * @throws {TypeError} JSON would change the arguments.
     * @throws {RangeError} A running call of a unique queue would join itself.
     */
    enqueue(...args: { [K in keyof A]: Json<A[K]>; }): Promise<string>;
    /**
     * Publishes a call for each list of arguments, and returns their ids. That takes one request, but in a unique
     * queue one for each call. It throws what `enqueue` does, and RangeError if this task has a delay.
     * @param {Iterable<{[K in keyof A]: Json<A[K]>}>} lists
     * @returns {Promise<string[]>}
     */
    enqueueMany(lists: Iterable<{ [K in keyof A]: Json<A[K]>; }>): Promise<string[]>;
    /**
     * Waits for a call that any process has enqueued, and returns its value. A timeout of 0 only looks.
     * @param {string} id
     * @param {{timeoutMs: number}} options
     * @returns {Promise<Awaited<R>>}
     * @throws {TaskFailed} The call has failed for good.
     * @throws {Error} One named TimeoutError, if the call has not ended yet. It goes on.
     * @throws {RangeError} This task has no call with that id, or its result has expired.
     * @throws {TypeError} The task was declared without `result`, or JavaScript would round its value.
     * @throws {RequestError} The mesh cannot tell.
     */
    result(id: string, options: {
        timeoutMs: number;
    }): Promise<Awaited<R>>;
    /**
     * Keeps a call from running, or interrupts it. Its result is then a failure, unless it still succeeds. The
     * nodes search the whole queue for it, which needs the rights to publish and consume.
     * @param {string} id
     * @returns {Promise<'cancelled' | 'running' | 'unknown'>} `running` means that a worker has the call, and
     *   `unknown` that no unfinished call has the id.
     * @throws {RequestError} The mesh has not confirmed the cancel, as while a node is missing.
     */
    cancel(id: string): Promise<'cancelled' | 'running' | 'unknown'>;
}
