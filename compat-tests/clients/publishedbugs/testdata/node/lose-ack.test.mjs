import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Producer } from '@platformatic/kafka'
import { useKafka } from 'minikafka/node-test'

const kafka = useKafka({ topics: ['orders'] })

test('an acknowledged record is stored after a send has failed', async (t) => {
  const producer = new Producer({ clientId: 'shop', bootstrapBrokers: kafka.brokers, idempotent: true, retries: 2 })
  t.after(() => producer.close())
  const send = (value) => producer.send({ messages: [{ topic: 'orders', value: Buffer.from(value) }] })

  await kafka.loseAck('orders', { times: 3 }) // The first attempt and both retries.
  await assert.rejects(send('pen'))
  await send('ink')

  const stored = (await kafka.records('orders')).map((record) => String(record.value))
  assert.equal(stored.join(), 'pen,ink')
})
