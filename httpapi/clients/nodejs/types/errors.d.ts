export { Postpone };
export { Reject };
export { RequestError };
export { Retry };
/** A node has refused a request, or no node has carried it out in time. */
declare class RequestError extends Error {
    /** The node's error code, such as "INVALID_TOPIC", if a node gave one. */
    code: string | undefined;
    /** The HTTP status, if there was a response. */
    status: number | undefined;
    /** Whether some try may have taken effect all the same. */
    unconfirmed: boolean;
    /**
     * @param {string} message
     * @param {{code?: string, status?: number, unconfirmed?: boolean}} [details]
     */
    constructor(message: string, { code, status, unconfirmed }?: {
        code?: string;
        status?: number;
        unconfirmed?: boolean;
    });
}
/** Throw this in a handler to fail the job, and to choose when it runs again. */
declare class Retry extends Error {
    delayMs: number | undefined;
    /**
     * @param {string} [reason]
     * @param {number | {delayMs?: number, cause?: unknown}} [delayMs] The job waits for this or the policy's
     *   retry-delay, whichever is longer.
     * @throws {TypeError | RangeError} The delay is invalid.
     */
    constructor(reason?: string, delayMs?: number | {
        delayMs?: number;
        cause?: unknown;
    });
}
/**
 * Throw `new Reject(reason)` in a handler to give the job up without a retry. It becomes a dead letter, in
 * nsqmesh_dead unless the policy's dead-letter-topic says otherwise.
 */
declare class Reject extends Error {
}
/** Throw this in a handler to run the job again later, without using up an attempt. */
declare class Postpone extends Error {
    delayMs: number;
    /**
     * @param {number | {delayMs: number}} delayMs
     * @throws {TypeError | RangeError} The delay is invalid.
     */
    constructor(delayMs: number | {
        delayMs: number;
    });
}
