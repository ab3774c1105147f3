'use strict'

// The part of useKafka that all test runners share.

const { randomUUID } = require('node:crypto')
const { performance } = require('node:perf_hooks')
const { setImmediate } = require('node:timers')
const { controlClients } = require('./control.js')
const { MiniKafka } = require('./index.js')

// The broker has its own limits for a start and a stop. Jest's default of 5 s is too short for a busy CI host.
const HOOK_TIMEOUT_MS = 120_000
// A suite's tests share the broker, so the end of its log belongs to the test that has just failed.
const REPORTED_LOG_LINES = 100
// Matches the errors with which node --test, Jest and Vitest end a test or hook that takes too long.
const RUNNER_TIMEOUT = /(test|hook) timed out|Exceeded timeout of/i

// The line of the findings that stands for an empty timeline.
const NO_ACTIVITY = 'No client has produced, fetched or joined a group.'

const startedSuites = new Set()
const now = () => new Date(performance.timeOrigin + performance.now()) // Fake timers replace Date.now.

const formatWaits = (errors) =>
  errors.map(({ message }) => `Mini Kafka was still waiting, and checked once more:\n${message}`).join('\n')

// A broker, and the steps that a runner's hooks perform for it.
class Suite {
  #hasBegunTest = false
  #lastTestEnd = new Date(0)
  #runningTests = new Set() // Tests may be nested or concurrent.

  constructor(options) {
    this.kafka = new MiniKafka(options)
  }

  // The ControlClient; undefined unless the broker is running.
  get #control() {
    return controlClients.get(this.kafka)
  }

  async start() {
    await this.kafka.start()
    startedSuites.add(this)
  }

  // Returns the value to pass to endTest.
  beginTest() {
    // The findings of the first test include the suite's setup.
    const start = now()
    const test = { start, since: this.#hasBegunTest ? start : undefined }
    this.#hasBegunTest = true
    // A fault from before the test may be meant for a later one, so reportLeftovers checks it.
    if (this.#control) this.#control.runningTest ||= randomUUID()
    this.#runningTests.add(test)
    return test
  }

  // Resolves to the text to show under a test that has failed with errors, and otherwise to ''. It rejects only
  // to fail a test that has passed although one of its faults has never fired. test is undefined if an earlier
  // hook has failed.
  //
  // A wait that the test has left pending has these cases:
  //   - Another test is running: the wait may be that test's, and continues.
  //   - The test has passed: the wait continues, and reportLeftovers shows it unless it finishes.
  //   - The test has timed out: it is probably awaiting the wait, which fails so that its finally blocks run.
  //   - The test has failed otherwise: nothing awaits the wait, which ends silently.
  async endTest(test, errors) {
    this.#runningTests.delete(test)
    this.#lastTestEnd = now()
    const isLastRunning = this.#runningTests.size === 0
    const control = this.#control
    const waits = control?.pendingWaits.filter((wait) => !wait.isAbandoned) ?? []
    if (isLastRunning) for (const wait of waits) control.abandonWait(wait)
    if (isLastRunning && control?.runningTest) {
      const owner = control.runningTest
      control.runningTest = ''
      await control.checkFaults(owner).catch((error) => {
        if (errors.length === 0) throw error // The findings of a failed test list its unused faults.
      })
    }
    if (errors.length === 0) return ''

    const hasFindings = errors.some((error) => control?.hasFindings(error))
    const explanations = await Promise.all(waits.map((wait) => control.explainWait(wait)))
    if (isLastRunning) {
      const hasTimedOut = errors.some((error) => RUNNER_TIMEOUT.test(error?.message ?? error))
      waits.forEach((wait, i) => control.cancelWait(wait, hasTimedOut ? explanations[i] : undefined))
    }
    let details = formatWaits(explanations) // A wait includes the findings.
    if (!details && !hasFindings) {
      if (test && (await this.#isUnusedBy(test))) return ''
      details = await this.#formatFindings(test?.since)
    }
    await new Promise((resolve) => setImmediate(resolve)) // The last lines may still be in the pipe.
    const log = this.kafka.log.split('\n').slice(-REPORTED_LOG_LINES).join('\n')
    return log ? `Mini Kafka log:\n${log}\n${details}` : details
  }

  // Reports and ends the waits that no test has reported, such as that of a hook that has timed out, or a call without
  // await. It also removes the remaining faults, and rejects if one has never fired.
  async reportLeftovers() {
    const control = this.#control
    if (!control) return
    const waits = control.pendingWaits
    for (const wait of waits) control.cancelWait(wait)
    const explanations = await Promise.all(waits.map((wait) => control.explainWait(wait)))
    if (explanations.length > 0) console.error(formatWaits(explanations))
    await control.checkFaults()
  }

  async stop() {
    startedSuites.delete(this)
    await this.reportLeftovers().finally(() => this.kafka.stop())
  }

  // Reports whether the clients of a test have used only the broker of another useKafka, which reports the test too.
  async #isUnusedBy(test) {
    const sharesTest = (suite) => suite.#runningTests.size > 0 || +suite.#lastTestEnd >= +test.start
    const others = [...startedSuites].filter((suite) => suite !== this && sharesTest(suite))
    // It resolves to undefined if the findings are not available.
    const isIdle = (suite) =>
      suite.kafka.findings(test.start).then(
        (text) => text.includes(NO_ACTIVITY),
        () => undefined,
      )
    return others.length > 0 && (await isIdle(this)) && (await Promise.all(others.map(isIdle))).includes(false)
  }

  async #formatFindings(since) {
    const describeError = (error) => `The findings are not available: ${error.message}`
    return `Mini Kafka findings:\n${await this.kafka.findings(since).catch(describeError)}`
  }
}

module.exports = { HOOK_TIMEOUT_MS, Suite }
