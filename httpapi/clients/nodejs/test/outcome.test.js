'use strict'

const assert = require('node:assert/strict')
const {readFileSync} = require('node:fs')
const {createRequire} = require('node:module')
const {test} = require('node:test')

const {outcomeOf} = createRequire(require.resolve('nsqmesh'))('./outcome.js')

const ROWS = readFileSync(`${__dirname}/../../outcomes.txt`, 'utf8')
  .split('\n')
  .filter(line => line.trim() && !line.startsWith('#'))
  .map(line => line.split('|').map(cell => cell.trim()))

function expectedFor(...facts) {
  const matches = row => facts.every((fact, i) => row[i] === '*' || row[i].split(' ').includes(fact))
  return ROWS.find(matches).at(-1)
}

test('each outcome is that of the table', () => {
  for (const state of ['waiting', 'running', 'interrupted', 'overdue', 'stuck', 'ended']) {
    for (const ending of [
      'none',
      'return',
      'skip',
      'quit',
      ...(state === 'waiting' ? [] : ['error', 'reject', 'postpone']),
    ]) {
      for (const cause of ['job', 'exit', 'cancel']) {
        assert.equal(outcomeOf(state, ending, cause), expectedFor(state, ending, cause), [
          state,
          ending,
          cause,
        ])
      }
    }
  }
})
