import { test } from 'node:test'
import { Kafka } from 'kafkajs'
import { useKafka } from 'minikafka/node-test'

const kafka = useKafka()

test('a consumer passes a batch whose last record was compacted', async (t) => {
  await kafka.createTopic('prices', { config: { 'cleanup.policy': 'compact' } })
  await kafka.seed('prices', [{ key: 'pen', value: '1' }, { key: 'ink', value: '2' }])
  await kafka.seed('prices', [{ key: 'ink', value: '3' }])
  await kafka.compact('prices')

  // Each fetch returns one batch, as it does with large batches.
  const consumer = new Kafka(kafka.clientConfig).consumer({ groupId: 'shop', maxBytesPerPartition: 1 })
  t.after(() => consumer.disconnect())
  await consumer.connect()
  await consumer.subscribe({ topic: 'prices', fromBeginning: true })
  await consumer.run({ eachMessage: async () => {} })
  await kafka.awaitCaughtUp('shop', { topic: 'prices', timeoutMs: 15_000 })
})
