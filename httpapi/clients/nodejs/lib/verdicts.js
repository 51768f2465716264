// Recognizes the errors by which a handler says what becomes of its job.
'use strict'

/** A handler may have its own copy of this package, so its errors are known by a mark that all copies share. */
const VERDICT = Symbol.for('nsqmesh.verdict')

/**
 * Returns the name of the class for a Retry, Reject or Postpone, and otherwise undefined.
 * @param {any} thrown
 * @returns {'Retry' | 'Reject' | 'Postpone' | undefined}
 */
function verdictOf(thrown) {
  try {
    return thrown?.[VERDICT]
  } catch {
    return undefined // It is a proxy that throws.
  }
}

exports.VERDICT = VERDICT
exports.verdictOf = verdictOf
