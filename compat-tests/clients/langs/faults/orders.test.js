// Client tests that use the HTTP test API of docs/guides/testing-failures.md.
const assert = require('node:assert')
const { afterEach, beforeEach, test } = require('node:test')
const { Kafka, logLevel } = require('kafkajs')

const KAFKA = process.env.KAFKA ?? 'localhost:9092'
const HTTP = process.env.HTTP ?? 'http://localhost:8080'

// Sends a POST request to the broker's test API.
async function broker(path, body) {
  const response = await fetch(HTTP + path, { method: 'POST', body: JSON.stringify(body) })
  assert.ok(response.ok, await response.text())
}

const kafka = new Kafka({ brokers: [KAFKA], logLevel: logLevel.NOTHING })
let producer, consumer, joined, orders

beforeEach(async () => {
  await broker('/reset')
  producer = kafka.producer({ idempotent: true })
  await producer.connect()
  joined = 0
  orders = []
})

afterEach(async () => {
  await producer.disconnect()
  await consumer.disconnect()
  for (const fault of await (await fetch(HTTP + '/faults')).json()) {
    assert.strictEqual(fault.fired, fault.times, JSON.stringify(fault))
  }
})

const send = (order) => producer.send({ topic: 'orders', messages: [{ value: order }] })

// Starts the consumer if necessary and waits for the expected orders.
async function read(...expected) {
  if (!joined) {
    consumer = kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 100 })
    consumer.on(consumer.events.GROUP_JOIN, () => joined++)
    await consumer.connect()
    await consumer.subscribe({ topic: 'orders', fromBeginning: true })
    await consumer.run({ eachMessage: async ({ message }) => orders.push(message.value.toString()) })
  }
  await until(() => orders.length >= expected.length)
  assert.deepStrictEqual(orders, expected)
}

async function until(condition) {
  while (!condition()) {
    await new Promise((resolve) => setTimeout(resolve, 10))
  }
}

test('producer retries after a leader change', async () => {
  await broker('/faults', { api: 'Produce', topic: 'orders', error: 'NOT_LEADER_OR_FOLLOWER', times: 1 })
  await send('a pen')
  await read('a pen')
})

test('lost response causes no duplicate', async () => {
  await broker('/faults', { api: 'Produce', topic: 'orders', disconnect: 'after', times: 1 })
  await send('a pen') // The broker deduplicates the retry.
  await send('a book')
  await read('a pen', 'a book')
})

test('consumer waits for a loading coordinator', async () => {
  await broker('/faults', { api: 'JoinGroup', group: 'billing', error: 'COORDINATOR_LOAD_IN_PROGRESS', times: 2 })
  await send('a pen')
  await read('a pen')
})

test('consumer rejoins after session expiry', async () => {
  await send('a pen')
  await read('a pen')
  await broker('/clock', { advanceMs: 3_600_000 })
  await until(() => joined === 2) // The session expired, so the member rejoins.
  await send('a book')
  await read('a pen', 'a book')
})
