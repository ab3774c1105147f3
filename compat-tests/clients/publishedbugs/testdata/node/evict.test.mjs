import { test } from 'node:test'
import { Consumer } from '@platformatic/kafka'
import { useKafka } from 'minikafka/node-test'

const kafka = useKafka({ topics: ['orders'] })

test('a stream survives an automatic commit after an eviction', async (t) => {
  // The commit must notice the eviction before a heartbeat does.
  const options = { clientId: 'shop', groupId: 'billing', heartbeatInterval: 25_000 }
  const consumer = new Consumer({ ...options, bootstrapBrokers: kafka.brokers })
  t.after(() => consumer.close(true))
  const stream = await consumer.consume({ topics: ['orders'], mode: 'earliest', autocommit: true })
  const consuming = stream.forEach(() => {})
  await kafka.awaitAssigned('billing')

  await kafka.evict('billing')
  await kafka.seed('orders', [{ value: 'pen' }])
  await Promise.race([consuming, kafka.awaitCaughtUp('billing', { topic: 'orders' })])
})
