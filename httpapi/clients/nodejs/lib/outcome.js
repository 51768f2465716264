// The one rule that decides what becomes of a job. The package for Python has the same.
'use strict'

/**
 * What the handler has done. With `none` it has not begun, or the worker no longer waits for it. With `skip`
 * it has returned after it had read job.lost as true, and so may have left its work undone. With `quit` it
 * has returned after it had taken job.signal, which raises the same doubt if that is aborted. `error` is
 * anything that it throws but Reject and Postpone.
 * @typedef {'none' | 'return' | 'skip' | 'quit' | 'error' | 'reject' | 'postpone'} Ending
 */

/**
 * What has brought that about. `exit` is the end of the program, whose signal has also reached the handler's
 * child process. A stop alone is no cause, or a program that stops after each failure would never give up a
 * bad job. After a `cancel` or a drop with `interrupt`, the mesh no longer wants the job.
 * @typedef {'job' | 'exit' | 'cancel'} Cause
 */

/**
 * With `postpone` and `give back` the job keeps its attempt. With `time out` the mesh treats it as after a
 * crash. With `nothing` it is already answered.
 * @typedef {'finish' | 'fail' | 'fail for limit' | 'fail as lost' | 'reject' | 'postpone' | 'give back'
 *   | 'time out' | 'end as cancelled' | 'nothing'} Outcome
 */

/**
 * Returns what becomes of a job that was in `state` when its handler ended, or was left behind.
 * @param {import('./delivery.js').State} state
 * @param {Ending} ending
 * @param {Cause} cause
 * @returns {Outcome}
 */
function outcomeOf(state, ending, cause) {
  if (state === 'stuck' || state === 'ended') return 'nothing'
  if (cause === 'cancel') return 'end as cancelled'
  if (state === 'waiting') return 'give back'
  if (ending === 'return') return 'finish'
  // The mesh might accept a finish. A failure uses up an attempt, so max-attempts holds.
  if (ending === 'skip') return 'fail as lost'
  if (ending === 'none') {
    if (cause === 'exit') return 'give back'
    return state === 'overdue' ? 'fail for limit' : 'time out'
  }
  if (state === 'overdue') return 'fail for limit' // Handlers throw anything to obey the limit, even Postpone.
  if (ending === 'postpone') return 'postpone'
  if (state === 'interrupted' || cause === 'exit') return 'give back'
  if (ending === 'quit') return 'finish'
  return ending === 'reject' ? 'reject' : 'fail'
}

exports.outcomeOf = outcomeOf
