export { Job };
/** One delivery of a message. To test a handler, call it with `new Job({total: 17})`. */
declare class Job {
    /**
     * The bytes that were published.
     * @type {Buffer}
     */
    body: Buffer;
    /** The message's id, which stays the same when the job is retried. */
    id: string;
    /** The number of this attempt, from 1. */
    attempts: number;
    /**
     * Whether the policy's max-attempts allows no retry if this attempt fails.
     */
    lastAttempt: boolean;
    /**
     * The last error of a dead letter in a list of jobs, where `attempts` counts those that it had. It is
     * empty for any other job.
     */
    error: string;
    /** When the message was published. */
    timestamp: Date;
    /**
     * Whether this delivery seems to be over, so that the job may be running elsewhere. This is a hint: a job
     * can run twice without it, and the only run can have it. So once a handler has read true, returning
     * fails the attempt.
     */
    lost: boolean;
    /**
     * @param {unknown} body It is encoded as for `publish`.
     * @param {number | {attempts?: number}} [attempts]
     * @throws {TypeError} The body cannot be encoded.
     */
    constructor(body: unknown, attempts?: number | {
        attempts?: number;
    });
    /**
     * The body as text.
     * @throws {TypeError} It is not UTF-8.
     */
    get text(): string;
    /**
     * Parses the body. JavaScript rounds whole numbers beyond 2 ** 53, whereas `text` has all their digits.
     * @returns {any}
     * @throws {SyntaxError | TypeError} It is not JSON.
     */
    json(): any;
    /**
     * Is aborted after `timeLimitMs`, a stop's `stopTimeoutMs`, or a cancel with `interrupt`. If
     * the handler has read this property, returning then no longer finishes the job. In a stop the job goes
     * back, after the limit it fails, and after a cancel it just ends.
     * @returns {AbortSignal}
     */
    get signal(): AbortSignal;
}
