'use strict'

// index.d.ts documents the API.

const { ControlClient, MiniKafkaError, REPORT_TIMEOUT_MS, controlClients } = require('./control.js')
const { BrokerProcess, binaryPath } = require('./launcher.js')
const { decodeRecords, encodeRecord } = require('./records.js')

const DEFAULT_ATTACH_URL = 'http://127.0.0.1:8079'

function toArgs({ topics = [], config = {}, nodes = 1, schemaRegistry, tls, users = {}, args = [], ...unknown }) {
  for (const name of Object.keys(unknown)) {
    throw new TypeError(
      `unknown option ${name}; use topics, config, nodes, schemaRegistry, tls, users, args, startTimeoutMs, ` +
        'attach, allowReset or bootstrapServers',
    )
  }
  const isList = Array.isArray(topics) || typeof topics === 'string'
  const names = isList ? [topics].flat() : Object.entries(topics).map((entry) => entry.join(':'))
  return [
    ...(nodes === 1 ? [] : [`--nodes=${nodes}`]),
    ...names.map((name) => `--topic=${name}`),
    ...Object.entries(config).map(([name, value]) => `--override=${name}=${value}`),
    ...(schemaRegistry ? ['--schema-registry'] : []),
    ...(tls ? ['--tls'] : []),
    ...Object.entries(users).map(([name, password]) => `--user=${name}:${password}`),
    ...args,
  ]
}

// Returns the body of a request. The broker rejects a misspelled option, but a positional argument in the place of
// the options would be lost.
function withOptions(fields, options = {}) {
  if (typeof options !== 'object') throw new TypeError(`invalid options ${options}; pass an object`)
  return { ...options, ...fields }
}

class MiniKafka {
  #args
  #startTimeoutMs
  #attachUrl
  #allowReset
  #bootstrapServers
  #process // It remains after stop(), for its log.
  #started // Settles when the broker is ready or has failed; undefined while it is stopped.
  #stopped // Settles when the last stop() has finished.
  #info // The ready line; undefined unless the broker is running.

  constructor({ startTimeoutMs = 60_000, attach, allowReset = false, bootstrapServers, ...options } = {}) {
    this.#args = toArgs(options)
    if (attach === undefined) {
      if (bootstrapServers !== undefined) throw new TypeError('bootstrapServers requires attach')
    } else if (this.#args.length > 0) {
      throw new TypeError(`attach cannot configure the running broker with ${this.#args[0].split('=')[0]}`)
    } else if (!/^https?:\/\//.test(attach)) {
      throw new TypeError(`invalid attach URL ${attach}; use the broker's HTTP port, as in ${DEFAULT_ATTACH_URL}`)
    }
    this.#startTimeoutMs = startTimeoutMs
    this.#attachUrl = attach?.replace(/\/+$/, '')
    this.#allowReset = allowReset || attach === undefined
    this.#bootstrapServers = bootstrapServers
  }

  start() {
    if (this.#started) return this.#started
    const started = (this.#attachUrl ? this.#readInfo() : this.#launch()).then(
      (info) => {
        if (this.#started !== started) throw new Error('failed to start Mini Kafka (stop() was called)')
        this.#info = info
        if (info.controlUrl) controlClients.set(this, new ControlClient(info.controlUrl))
        return this
      },
      (error) => {
        if (this.#started === started) this.#started = undefined
        throw error
      },
    )
    this.#started = started
    return started
  }

  async #launch() {
    this.#process = new BrokerProcess(this.#args)
    return this.#process.readReadyLine(this.#startTimeoutMs)
  }

  async #readInfo() {
    const info = await new ControlClient(this.#attachUrl).request('GET', '/info', { timeoutMs: this.#startTimeoutMs })
    return { ...info, controlUrl: this.#attachUrl, bootstrapServers: this.#bootstrapServers ?? info.bootstrapServers }
  }

  async stop() {
    if (!this.#started) return this.#stopped
    const released = this.#release(controlClients.get(this), this.#process)
    this.#stopped = released.catch(() => {}) // Only this call reports the error.
    await released
  }

  async #release(control, brokerProcess) {
    this.#started = undefined
    this.#info = undefined
    controlClients.delete(this)
    if (control) {
      for (const wait of control.pendingWaits) {
        control.cancelWait(wait, wait.isAbandoned ? undefined : new MiniKafkaError('stop() was called during a wait'))
      }
    }
    try {
      await control?.checkFaults()
    } finally {
      await brokerProcess?.stop()
    }
  }

  [Symbol.asyncDispose]() {
    return this.stop()
  }

  get bootstrapServers() {
    return this.#field('bootstrapServers')
  }

  get brokers() {
    return this.bootstrapServers.split(',')
  }

  get listeners() {
    return this.#field('listeners').map((listener) => ({ ...listener }))
  }

  get clientConfig() {
    const config = { brokers: this.brokers }
    const { protocol, caPem, saslMechanism, username, password } = this.#info.security ?? {}
    if (protocol?.endsWith('SSL')) config.ssl = caPem ? { ca: [caPem] } : true
    if (saslMechanism) config.sasl = { mechanism: saslMechanism.toLowerCase(), username, password }
    return config
  }

  get schemaRegistryUrl() {
    return this.#field('schemaRegistryUrl', 'pass schemaRegistry: true')
  }

  get consoleUrl() {
    return this.#field('consoleUrl')
  }

  get controlUrl() {
    return this.#field('controlUrl')
  }

  get log() {
    return this.#process?.log.join('\n') ?? ''
  }

  async createTopic(topic, options) {
    const body = withOptions({ topic }, options)
    body.config &&= Object.fromEntries(Object.entries(body.config).map(([name, value]) => [name, String(value)]))
    await this.#post('/create-topic', body)
  }

  async seed(topic, records, options) {
    const body = withOptions({ topic, records: [records].flat().map(encodeRecord) }, options)
    return decodeRecords(await this.#post('/seed', body))
  }

  async records(topic) {
    return decodeRecords(await this.#post('/records', { topic }))
  }

  async compact(topic) {
    await this.#post('/compact', { topic })
  }

  awaitRecords(topic, count, options) {
    return this.#wait('/await-records', { topic, count }, options, decodeRecords)
  }

  awaitAssigned(group, options) {
    return this.#wait('/await-assigned', { group }, options)
  }

  awaitCaughtUp(group, options) {
    return this.#wait('/await-caught-up', { group }, options)
  }

  async failCommit(group) {
    return this.#addFault('/fail-commit', { group })
  }

  async rebalance(group) {
    return this.#addFault('/rebalance', { group })
  }

  async evict(group, options) {
    return (await this.#post('/evict', withOptions({ group }, options))).members
  }

  async replay(group, topic, options) {
    return this.#addFault('/replay', withOptions({ group, topic }, options))
  }

  async loseAck(topic, options) {
    return this.#addFault('/lose-ack', withOptions({ topic }, options))
  }

  async reject(topic, options) {
    return this.#addFault('/reject', withOptions({ topic }, options))
  }

  async moveLeader(topic, options) {
    return (await this.#post('/move-leader', withOptions({ topic }, options))).leaders
  }

  async killNode(id) {
    await this.#post(`/nodes/${id}/kill`)
  }

  async stopNode(id) {
    await this.#post(`/nodes/${id}/stop`)
  }

  async startNode(id) {
    await this.#post(`/nodes/${id}/start`)
  }

  async addFault(rule) {
    return this.#addFault('/faults', rule)
  }

  async clearFaults() {
    await this.#control.send('DELETE', '/faults')
  }

  async advanceClock(ms) {
    await this.#post('/clock', { advanceMs: ms })
  }

  async reset() {
    if (!this.#allowReset) {
      throw new MiniKafkaError('reset would delete the data of an attached broker; pass allowReset: true')
    }
    await this.#post('/reset', {})
  }

  async findings(since) {
    const query = since === undefined ? '' : `&since=${since.toISOString()}`
    const text = await this.#control.send('GET', `/findings?format=text${query}`, { timeoutMs: REPORT_TIMEOUT_MS })
    return text.trimEnd()
  }

  async #addFault(path, body) {
    const id = await this.#control.addFault(path, body)
    return {
      id,
      fired: async () => {
        const rule = (await this.#control.request('GET', '/faults')).find((other) => other.id === id)
        if (!rule) throw new MiniKafkaError(`fault ${id} was removed`)
        return rule.fired
      },
      awaitFired: (options) => this.#wait('/await-fault', { id }, options, (rule) => rule.fired),
      remove: async () => {
        await this.#control.send('DELETE', `/faults/${id}`)
      },
    }
  }

  #post(path, body) {
    return this.#control.request('POST', path, { body })
  }

  // This method and its callers are not async, because they must return the promise of ControlClient.wait itself.
  #wait(path, fields, options, convert = () => {}) {
    try {
      return this.#control.wait(path, withOptions(fields, options), convert)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  get #control() {
    this.#field('controlUrl')
    return controlClients.get(this)
  }

  #field(name, fix = 'remove --http none') {
    if (!this.#info) throw new Error('Mini Kafka is not running; use it in a test, or after "await kafka.start()"')
    if (!this.#info[name]) throw new Error(`Mini Kafka has no ${name}; ${fix}`)
    return this.#info[name]
  }
}

async function startKafka(options) {
  return new MiniKafka(options).start()
}

async function attach(url = DEFAULT_ATTACH_URL, options) {
  return startKafka(withOptions({ attach: url }, options))
}

module.exports = { MiniKafka, MiniKafkaError, attach, binaryPath, startKafka }
