'use strict'

const { AsyncResource } = require('node:async_hooks')
const { after, afterEach, before, beforeEach } = require('node:test')
const { Suite } = require('./runner.js')

// node:test adds a hook to the test of the current async resource. In a resource of our own, it adds it to the file.
const afterFile = AsyncResource.bind((hook) => after(hook))

exports.useKafka = (options) => {
  const suite = new Suite(options)
  const tests = new WeakMap()
  let isStopRegistered = false
  // The hooks run in the order of their registration, and the file has registered its own once a test begins or the
  // suite ends. If this hook is too late to run, the broker stops with the process.
  const registerStop = () => {
    if (!isStopRegistered) afterFile(() => suite.stop())
    isStopRegistered = true
  }
  before(() => suite.start())
  beforeEach((t) => {
    registerStop()
    tests.set(t, suite.beginTest())
  })
  afterEach(async (t) => {
    const report = await suite.endTest(tests.get(t), t.passed || !t.error ? [] : [t.error])
    if (report) for (const line of report.split('\n')) t.diagnostic(line)
  })
  after(async () => {
    if (isStopRegistered) return
    registerStop()
    await suite.reportLeftovers() // No test has run. A before hook may have timed out during a wait.
  })
  return suite.kafka
}
