'use strict'

// Converts records to and from the JSON of the test API (docs/reference/test-kit.md).

const { inspect } = require('node:util')

// It excludes a Promise, a Map and the like, which would appear to have no fields. Jest breaks instanceof.
const isPlainObject = (value) => Object.prototype.toString.call(value) === '[object Object]'
const isEncoded = (data) => isPlainObject(data) && 'subject' in data && 'json' in data

function encodeData(data) {
  if (data == null || typeof data === 'string') return data
  if (ArrayBuffer.isView(data)) {
    return { base64: Buffer.from(data.buffer, data.byteOffset, data.byteLength).toString('base64') }
  }
  if (isEncoded(data)) return data
  throw new TypeError(
    `invalid key or value ${inspect(data)}; use a string, a Buffer, null or { subject, json }, ` +
      'or call JSON.stringify first',
  )
}

function encodeRecord(record) {
  if (!isPlainObject(record) || isEncoded(record)) return { value: encodeData(record) }
  const { key, value, headers, partition, timestamp, ...unknown } = record
  for (const name of Object.keys(unknown)) {
    throw new TypeError(`unknown record field ${name}; use key, value, headers, partition or timestamp`)
  }
  if (!isPlainObject(headers ?? {})) throw new TypeError(`invalid headers ${inspect(headers)}; use a plain object`)
  const timestampMs = timestamp == null ? undefined : Number(timestamp)
  if (Number.isNaN(timestampMs)) throw new TypeError(`invalid timestamp ${timestamp}; use a Date or milliseconds`)
  return {
    key: encodeData(key),
    value: encodeData(value),
    headers: Object.entries(headers ?? {}).flatMap(([name, values]) =>
      [values].flat().map((data) => ({ key: name, value: encodeData(data) })),
    ),
    partition,
    timestampMs,
  }
}

const decodeData = (data) => (data ? Buffer.from(data.base64, 'base64') : null)

// As in KafkaJS, a repeated header has an array of values.
function decodeHeaders(headers) {
  const byName = new Map()
  for (const { key, value } of headers) {
    byName.set(key, byName.has(key) ? [byName.get(key), decodeData(value)].flat() : decodeData(value))
  }
  return Object.fromEntries(byName)
}

function parseJSON(data, text) {
  if (data?.schemaId !== undefined) return data.json
  return text === null ? null : JSON.parse(text)
}

class KafkaRecord {
  #response

  constructor(response) {
    this.#response = response
    const key = decodeData(response.key)
    const value = decodeData(response.value)
    this.topic = response.topic
    this.partition = response.partition
    this.offset = response.offset
    this.timestamp = response.timestampMs
    // These are not getters, because the difference that a failed assertion prints has only own properties.
    this.keyText = key?.toString() ?? null
    this.text = value?.toString() ?? null
    this.key = key
    this.value = value
    this.headers = decodeHeaders(response.headers ?? [])
  }

  get schemaId() {
    return this.#response.value?.schemaId
  }

  json() {
    return parseJSON(this.#response.value, this.text)
  }

  keyJson() {
    return parseJSON(this.#response.key, this.keyText)
  }

  // Jest and Vitest print this result. They would print a Buffer with one byte per line.
  toJSON() {
    const { topic, partition, offset, timestamp } = this
    const toText = (data) => (Array.isArray(data) ? data.map(toText) : (data?.toString() ?? null))
    const headers = Object.fromEntries(Object.entries(this.headers).map(([name, data]) => [name, toText(data)]))
    const value = this.schemaId === undefined ? this.text : this.json()
    return { topic, partition, offset, timestamp, key: this.keyText, value, headers }
  }

  [inspect.custom](_depth, options) {
    return `KafkaRecord ${inspect(this.toJSON(), options)}`
  }
}

const decodeRecords = ({ records }) => records.map((record) => new KafkaRecord(record))

module.exports = { decodeRecords, encodeRecord }
