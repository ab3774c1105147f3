// The pipeline of ../doc.go with KafkaJS. It commits after each batch, so it ignores the commit interval.
const { createInterface } = require('node:readline')
const { Kafka, Partitioners, logLevel } = require('kafkajs')

// Starts the pipeline, and returns the function that stops it.
async function start(bootstrap, _protocol, groupId, input, output, reset) {
  const kafka = new Kafka({
    brokers: bootstrap.split(','),
    logLevel: logLevel.NOTHING,
    connectionTimeout: 30000, // The default of one second is too short on a busy host.
  })
  const producer = kafka.producer({ createPartitioner: Partitioners.DefaultPartitioner })
  // KafkaJS sends no heartbeat during a fetch.
  const consumer = kafka.consumer({ groupId, heartbeatInterval: 200, maxWaitTimeInMs: 200 })
  consumer.on(consumer.events.GROUP_JOIN, () => console.log('assigned'))
  consumer.on(consumer.events.COMMIT_OFFSETS, () => console.log('consumed'))
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) console.log('exited', JSON.stringify(payload.error.message))
  })

  await producer.connect()
  await consumer.connect()
  await consumer.subscribe({ topic: input, fromBeginning: reset === 'earliest' })
  await consumer.run({
    async eachMessage({ message }) {
      console.log('received', String(message.value))
      await producer.send({ topic: output, messages: [{ value: message.value }] })
      console.log('sent', String(message.value))
    },
  })
  return () => Promise.all([consumer.disconnect(), producer.disconnect()])
}

async function main() {
  let stop
  for await (const line of createInterface({ input: process.stdin })) {
    const [command, ...args] = line.split(' ')
    if (command === 'start') {
      stop = await start(...args)
    } else {
      await stop()
      console.log('stopped')
    }
  }
}

main()
