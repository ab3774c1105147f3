'use strict'

// The client of the test API. It remembers the waits that outlive a call, for the end of a test.

const { randomUUID } = require('node:crypto')

// This limit only detects hangs. It exceeds the broker's own limit for a request, and is added to that of a wait.
const TIMEOUT_MS = 90_000
// A broker that hangs must not delay the report of a test for long.
const REPORT_TIMEOUT_MS = 5000
const DEFAULT_WAIT_MS = 30_000
// The timeout with which a pending wait is repeated, to obtain the broker's explanation.
const EXPLAIN_WAIT_MS = 200

class MiniKafkaError extends Error {
  name = 'MiniKafkaError'

  constructor(message, { status, ...options } = {}) {
    super(message, options)
    this.status = status
  }
}

class ControlClient {
  #url
  #faultOwner = `${randomUUID()}/` // The broker keeps this client's faults under this prefix.
  #hasAddedFaults = false
  /** @type {string} A unique name of the running tests, which own the faults that are added meanwhile, or ''. */
  runningTest = ''
  #waits = new Set()
  #lastTimeout // The message of the last operation that has timed out.

  constructor(url) {
    this.#url = url
  }

  // Resolves to the body of the response. It avoids fetch, which tests often mock, and whose idle connections would
  // delay the exit of the runner.
  async send(method, path, { body, timeoutMs = TIMEOUT_MS, onRequest } = {}) {
    const url = this.#url + path
    const payload = JSON.stringify(body)
    let response
    let text = ''
    try {
      response = await new Promise((resolve, reject) => {
        const http = require(url.startsWith('https:') ? 'node:https' : 'node:http')
        const request = http.request(url, { method, agent: false, timeout: timeoutMs }, resolve)
        request.on('timeout', () => request.destroy(new Error(`no response after ${timeoutMs} ms`)))
        request.on('error', reject).end(payload)
        onRequest?.(request)
      })
      for await (const chunk of response.setEncoding('utf8')) text += chunk
    } catch (cause) {
      throw new MiniKafkaError(`${method} ${url} failed: ${cause.message || cause.code}`, { cause })
    }
    if (response.statusCode === 504) this.#lastTimeout = text.trimEnd()
    if (response.statusCode >= 300) throw new MiniKafkaError(text.trimEnd(), { status: response.statusCode })
    return text
  }

  async request(method, path, options) {
    const text = await this.send(method, path, options)
    return text ? JSON.parse(text) : undefined
  }

  // Sends an operation that waits, and resolves to convert(response). The caller must return this very promise:
  // abandonWait cannot mark a promise derived from it as handled.
  wait(path, body, convert) {
    const timeoutMs = Math.max(1, Math.ceil(body.timeoutMs ?? DEFAULT_WAIT_MS)) // The broker needs a positive integer.
    const wait = { path, body, isAbandoned: false }
    const onRequest = (request) => (wait.request = request)
    const options = { body: { ...body, timeoutMs }, timeoutMs: timeoutMs + TIMEOUT_MS, onRequest }
    wait.promise = new Promise((resolve, reject) => {
      wait.reject = reject
      // A wait that is no longer in the set has been canceled.
      this.request('POST', path, options)
        .then(convert)
        .then(
          (result) => this.#waits.delete(wait) && resolve(result),
          (error) => this.#waits.delete(wait) && reject(error),
        )
    })
    this.#waits.add(wait)
    return wait.promise
  }

  // Reports whether an error has the message of a timeout, which ends with the findings.
  hasFindings(error) {
    return this.#lastTimeout !== undefined && String(error?.message).includes(this.#lastTimeout)
  }

  // Returns the waits that have not finished. A wait has the flag isAbandoned once its test has ended.
  get pendingWaits() {
    return [...this.#waits]
  }

  // Prevents the unhandled rejection of a wait. The wait continues, because a later test may await it.
  abandonWait(wait) {
    wait.isAbandoned = true
    wait.promise.catch(() => {})
  }

  // Resolves to an error with the broker's explanation of a pending wait. The broker explains only a timeout, so this
  // repeats the wait with a short one.
  explainWait({ path, body }) {
    const options = { body: { ...body, timeoutMs: EXPLAIN_WAIT_MS }, timeoutMs: REPORT_TIMEOUT_MS }
    return this.send('POST', path, options).then(
      () => new MiniKafkaError(`${path} ${JSON.stringify(body)} has now succeeded; raise the timeout of the test`),
      (error) => error,
    )
  }

  // Ends a wait. Without an error it never settles, so a promise derived from it needs no handler either.
  cancelWait(wait, error) {
    this.#waits.delete(wait)
    wait.request?.destroy()
    wait.promise.catch(() => {})
    if (error) wait.reject(error)
  }

  /**
   * Sends an operation that adds a rule, and resolves to its ID.
   * @param {string} path
   * @param {object} body
   * @returns {Promise<number>}
   */
  async addFault(path, body) {
    const { id } = await this.request('POST', `${path}?owner=${this.#faultOwner}${this.runningTest}`, { body })
    this.#hasAddedFaults = true
    return id
  }

  /**
   * Rejects if a fault of the test has never fired. Without a test, it checks and removes all faults of this client.
   * @param {string} [test]
   * @returns {Promise<void>}
   */
  async checkFaults(test = '') {
    if (!this.#hasAddedFaults) return
    if (!test) this.#hasAddedFaults = false
    const body = { owner: this.#faultOwner + test, remove: !test }
    const { failure } = await this.request('POST', '/check-faults', { body })
    if (failure) throw new MiniKafkaError(failure)
  }
}

// Maps a running MiniKafka to its ControlClient, which the runners' hooks need and the public API hides.
const controlClients = new WeakMap()

module.exports = { ControlClient, MiniKafkaError, REPORT_TIMEOUT_MS, controlClients }
