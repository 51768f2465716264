export { Tasks };
import { Worker } from '../worker.js';
import { Task } from './task.js';
import type { Call, Hook } from './call.js';
export type TaskOptions = {
    /**
     * The default is `default`. A queue that is named `nsqmesh-unique`, or
     * ends in `.nsqmesh-unique`, holds one unfinished call for each task and arguments.
     */
    queue?: string | undefined;
    /**
     * A failure in this attempt is final. The policy's own limit holds too.
     */
    maxAttempts?: number | undefined;
    /**
     * The wait before a retry, unless the policy's is longer. Up to a
     * fifth is added at random.
     */
    retryDelayMs?: number | undefined;
    /**
     * Makes that wait double with each attempt, up to this.
     */
    maxRetryDelayMs?: number | undefined;
    /**
     * How long an attempt may run before it is interrupted and fails; an
     * hour, or the node's --max-msg-timeout if that is longer.
     */
    timeLimitMs?: number | undefined;
    /**
     * Whether the mesh keeps the outcome of each call for a week.
     */
    result?: boolean | undefined;
};
export type TaskWorkOptions = {
    /**
     * The default is the queues of all declared tasks.
     */
    queues?: readonly string[] | undefined;
    /**
     * How many calls of each queue run at a time; 1.
     */
    concurrency?: number | undefined;
    /**
     * How long after a crash of this process its calls run again; 60000.
     */
    msgTimeoutMs?: number | undefined;
    /**
     * How long a stop lets calls run before it interrupts them; 25000.
     */
    stopTimeoutMs?: number | undefined;
};
/**
 * @typedef {object} TaskOptions
 * @property {string | undefined} [queue] The default is `default`. A queue that is named `nsqmesh-unique`, or
 *   ends in `.nsqmesh-unique`, holds one unfinished call for each task and arguments.
 * @property {number | undefined} [maxAttempts] A failure in this attempt is final. The policy's own limit holds too.
 * @property {number | undefined} [retryDelayMs] The wait before a retry, unless the policy's is longer. Up to a
 *   fifth is added at random.
 * @property {number | undefined} [maxRetryDelayMs] Makes that wait double with each attempt, up to this.
 * @property {number | undefined} [timeLimitMs] How long an attempt may run before it is interrupted and fails; an
 *   hour, or the node's --max-msg-timeout if that is longer.
 * @property {boolean | undefined} [result] Whether the mesh keeps the outcome of each call for a week.
 */
/**
 * @typedef {object} TaskWorkOptions
 * @property {readonly string[] | undefined} [queues] The default is the queues of all declared tasks.
 * @property {number | undefined} [concurrency] How many calls of each queue run at a time; 1.
 * @property {number | undefined} [msgTimeoutMs] How long after a crash of this process its calls run again; 60000.
 * @property {number | undefined} [stopTimeoutMs] How long a stop lets calls run before it interrupts them; 25000.
 */
/** The tasks of one application. Each of its queues is the topic PREFIX.QUEUE. */
declare class Tasks {
    #private;
    /**
     * @param {string} prefix Begins the name of each topic. Give each application on a mesh its own.
     * @param {import('../client.js').Client} mesh
     * @param {{hooks?: readonly Hook[] | undefined, channel?: string | undefined}} [options] Each hook encloses each
     *   enqueue and each attempt, the first outermost. The channel is `tasks`; to share the queues and results of a
     *   Django project, give `django`.
     * @throws {TypeError | RangeError} An argument is invalid.
     */
    constructor(prefix: string, mesh: import('../client.js').Client, options?: {
        hooks?: readonly Hook[] | undefined;
        channel?: string | undefined;
    });
    /**
     * Declares a task. Calls in the queue have only its name, so keep that when you move or rename the function.
     * @template {unknown[]} A
     * @template R
     * @param {string} name
     * @param {(...args: A) => R} run Returning ends the call, and throwing retries it; see also Retry, Reject
     *   and Postpone. A promise is awaited.
     * @param {TaskOptions} [options]
     * @returns {Task<A, R>}
     * @throws {TypeError | RangeError} An argument is invalid, or another task has the name.
     */
    task<A extends unknown[], R>(name: string, run: (...args: A) => R, options?: TaskOptions): Task<A, R>;
    /**
     * Starts to run calls in the background, and returns once a node has accepted a worker for each queue. The
     * client's `run` and `close` stop them too. Inside `capture`, none starts.
     * @param {TaskWorkOptions} [options]
     * @returns {Promise<Worker>}
     * @throws {RequestError} No node has accepted a worker, or the mesh refuses to keep results.
     * @throws {TypeError | RangeError} An option is invalid, or Django's workers would run each call too.
     */
    work(options?: TaskWorkOptions): Promise<Worker>;
    /**
     * For tests: lists the calls that are enqueued while `test` runs, instead of publishing them. No node is needed.
     * @template T
     * @param {(calls: Call[]) => T} test
     * @returns {Promise<Awaited<T>>}
     */
    capture<T>(test: (calls: Call[]) => T): Promise<Awaited<T>>;
    /**
     * Runs one attempt of a captured call as a worker would, with JSON, hooks and results but no time limit. It
     * throws what the task or a hook does.
     * @param {Call} call
     * @param {{attempt?: number | undefined}} [options] The number of the attempt; 1.
     * @returns {Promise<void>}
     */
    perform(call: Call, options?: {
        attempt?: number | undefined;
    }): Promise<void>;
}
