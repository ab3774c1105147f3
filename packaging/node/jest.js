'use strict'

const { HOOK_TIMEOUT_MS, Suite } = require('./runner.js')

// Returns the state of Jest's runner, jest-circus. Its public API offers the result of a test and the end of a file
// only to a custom environment.
function getCircusState() {
  const symbol = Object.getOwnPropertySymbols(globalThis).find((s) => s.description === 'JEST_STATE_SYMBOL')
  return globalThis[symbol]
}

// Makes the hook with the function fn the final hook of the file. Jest runs afterAll hooks in the order of their
// registration, and accepts none once the tests have started.
function keepHookLast({ currentDescribeBlock, rootDescribeBlock }, fn) {
  // The hook of an earlier useKafka may follow it.
  const index = currentDescribeBlock.hooks.findIndex((entry) => entry.fn === fn)
  const [hook] = currentDescribeBlock.hooks.splice(index, 1)
  const { hooks } = rootDescribeBlock
  const append = (entry) => Array.prototype.push.call(hooks, entry)
  const push = hooks.push.bind(hooks) // An earlier useKafka may have replaced it.
  append(hook)
  hooks.push = (added) => {
    hooks.splice(hooks.indexOf(hook), 1)
    push(added)
    return append(hook)
  }
}

exports.useKafka = (options) => {
  const { afterAll, afterEach, beforeAll, beforeEach } = require('@jest/globals') // Jest provides this module itself.
  const suite = new Suite(options)
  const state = getCircusState()
  let test // Jest runs these hooks for one test at a time.
  beforeAll(() => suite.start(), HOOK_TIMEOUT_MS)
  beforeEach(() => {
    test = suite.beginTest()
  })
  afterEach(async () => {
    const errors = state?.currentlyRunningTest?.errors.map((entry) => [entry].flat()[0]) ?? []
    const report = await suite.endTest(test, errors)
    if (report) console.error(report)
  }, HOOK_TIMEOUT_MS)
  const stop = () => suite.stop()
  afterAll(stop, HOOK_TIMEOUT_MS)
  if (state) keepHookLast(state, stop)
  return suite.kafka
}
