// Describes what a handler has thrown: as a short error, and as a whole trace.
'use strict'

const {StringDecoder} = require('node:string_decoder')
const {inspect, types} = require('node:util')
const {verdictOf} = require('./verdicts.js')

// The short error travels in the URL, where it can triple. nginx takes URLs of up to 8 KiB.
const MAX_ERROR_BYTES = 2000
const MAX_CAUSE_LENGTH = 600

// A getter can make up a new cause each time.
const MAX_CAUSES = 100

// A node keeps less than this, from the beginning and the end.
const MAX_TRACE_LENGTH = 32_000

/**
 * Leaves an error's other properties out, because those of HTTP clients hold tokens.
 * @param {unknown} thrown
 * @returns {{error: string, trace: string}}
 */
function describe(thrown) {
  try {
    const causes = causesOf(thrown)
    return {error: shortError(causes.toReversed()), trace: wholeTrace(causes)}
  } catch {
    // A getter that throws must not leave the job unanswered.
    const error = 'the handler threw a value that cannot be printed'
    return {error, trace: error}
  }
}

/**
 * Returns one line with all causes, and then their frames. Both begin with the innermost, because lists of
 * errors show only the first 256 bytes.
 * @param {unknown[]} causes
 */
function shortError(causes) {
  const summaries = causes.map(cause =>
    summaryOf(cause).slice(0, MAX_CAUSE_LENGTH).replace(/\s+/g, ' ').trim(),
  )
  const frames = causes.filter(cause => !isDeliberate(cause)).flatMap(framesOf)
  const text = [summaries.join('; then '), ...frames].join('\n')
  return new StringDecoder().write(Buffer.from(text).subarray(0, MAX_ERROR_BYTES)) // It splits no character.
}

/** @param {unknown[]} causes */
function wholeTrace(causes) {
  const text = causes.map(cause => [headingOf(cause), ...framesOf(cause)].join('\n')).join('\nCaused by: ')
  const half = MAX_TRACE_LENGTH / 2
  return text.length > MAX_TRACE_LENGTH ? `${text.slice(0, half)}\n...\n${text.slice(-half)}` : text
}

/**
 * Returns a thrown value and those that led to it, the outermost first.
 * @param {unknown} thrown
 */
function causesOf(thrown) {
  const chain = new Set([thrown])
  for (const error of chain) {
    if (!isError(error) || chain.size === MAX_CAUSES) break
    const cause = error.cause ?? (error instanceof AggregateError ? error.errors[0] : undefined)
    if (cause !== undefined) chain.add(cause)
  }
  return [...chain]
}

/** @param {unknown} thrown */
function summaryOf(thrown) {
  return (isDeliberate(thrown) && isError(thrown) && thrown.message) || headingOf(thrown)
}

/** @param {unknown} thrown */
function headingOf(thrown) {
  if (!isError(thrown)) return typeof thrown === 'string' && thrown ? thrown : inspect(thrown, {depth: 0})
  const name = thrown.name === 'Error' ? thrown.constructor.name : thrown.name
  const code =
    typeof thrown.code === 'string' && !`${thrown.message}`.includes(thrown.code) ? ` [${thrown.code}]` : ''
  return [name + code, thrown.message].filter(Boolean).join(': ')
}

/** @param {unknown} thrown */
function framesOf(thrown) {
  return (isError(thrown) && `${thrown.stack}`.match(/^ +at .*/gm)) || []
}

/**
 * Reports whether a handler has chosen the outcome, so that its reason says all.
 * @param {unknown} thrown
 */
function isDeliberate(thrown) {
  const verdict = verdictOf(thrown)
  return verdict === 'Retry' || verdict === 'Reject'
}

/**
 * @param {unknown} value
 * @returns {value is NodeJS.ErrnoException}
 */
function isError(value) {
  return value instanceof Error || types.isNativeError(value)
}

exports.causesOf = causesOf
exports.describe = describe
