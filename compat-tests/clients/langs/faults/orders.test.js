// A program meets trouble that its tests ask for. docs/guides/fault-injection.md shows parts of this file.
const assert = require('node:assert')
const { afterEach, beforeEach, test } = require('node:test')
const { Kafka, logLevel } = require('kafkajs')

const KAFKA = process.env.KAFKA ?? 'localhost:9092'
const HTTP = process.env.HTTP ?? 'http://localhost:8080'

// broker has the broker do something for a test.
async function broker(path, what) {
  const answer = await fetch(HTTP + path, { method: 'POST', body: JSON.stringify(what) })
  assert.ok(answer.ok, await answer.text())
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

// read reads from now on, and returns when it has as many orders as are expected.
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

test('a leader moves', async () => {
  await broker('/faults', { api: 'Produce', topic: 'orders', error: 'NOT_LEADER_OR_FOLLOWER', times: 1 })
  await send('a pen')
  await read('a pen')
})

test('an answer is lost', async () => {
  await broker('/faults', { api: 'Produce', topic: 'orders', disconnect: 'after', times: 1 })
  await send('a pen') // twice: the broker knows the second one
  await send('a book')
  await read('a pen', 'a book')
})

test('a coordinator loads', async () => {
  await broker('/faults', { api: 'JoinGroup', group: 'billing', error: 'COORDINATOR_LOAD_IN_PROGRESS', times: 2 })
  await send('a pen')
  await read('a pen')
})

test('a member is not heard of for an hour', async () => {
  await send('a pen')
  await read('a pen')
  await broker('/clock', { advanceMs: 3_600_000 })
  await until(() => joined === 2) // its place was given away
  await send('a book')
  await read('a pen', 'a book')
})
