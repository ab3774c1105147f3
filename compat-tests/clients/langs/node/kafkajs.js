// Worker program for kafkajs. README.md describes the roles.
const assert = require('node:assert')
const { readFileSync } = require('node:fs')
const path = require('node:path')
const readline = require('node:readline')
const { isDeepStrictEqual } = require('node:util')

const modules = process.env.NODE_PATH
const { Kafka, CompressionTypes, CompressionCodecs, logLevel } = require(path.join(modules, 'kafkajs'))
CompressionCodecs[CompressionTypes.Snappy] = require(path.join(modules, 'kafkajs-snappy'))

const [role, ...rest] = process.argv.slice(2)
const args = Object.fromEntries(rest.map((a) => [a.slice(0, a.indexOf('=')), a.slice(a.indexOf('=') + 1)]))
const emit = (...fields) => process.stdout.write(fields.join(' ') + '\n')
const stopRequested = new Promise((resolve) => {
  readline.createInterface({ input: process.stdin }).on('line', (line) => line.trim() === 'leave' && resolve())
})

const kafka = !args.auth && new Kafka({
  clientId: 'kafkajs',
  brokers: args.bootstrap.split(","),
  logLevel: process.env.LANGS_DEBUG ? logLevel.DEBUG : logLevel.WARN, // Printed when a test fails.
  retry: { initialRetryTime: 50, maxRetryTime: 500, retries: 20 },
})

// Returns one client per authentication method. The default reauthenticationThreshold of ten
// seconds exceeds the session lifetime and would reauthenticate before every request.
const clients = () => args.auth.split(',').map((method) => {
  const [mechanism, protocol, address] = method.split('@')
  const secret = mechanism === 'OAUTHBEARER' ? { oauthBearerProvider: async () => ({ value: args.token }) } : { username: args.user, password: args.password }
  return new Kafka({
    clientId: `${args.client} ${mechanism}@${protocol}`,
    brokers: [address],
    logLevel: logLevel.NOTHING,
    reauthenticationThreshold: 500,
    ssl: protocol === 'SASL_SSL' && { ca: [readFileSync(args.ca)] },
    sasl: { mechanism: mechanism.toLowerCase(), ...secret },
  })
})

const PARTITIONS = 3

function records(run, start) {
  const out = []
  for (let i = 0; i < 60; i++) {
    const key = i % 5 === 0 ? null : `k${i}`
    const value = key !== null && i % 7 === 0 ? null : i % 7 === 1 ? '' : `${run} ${i} `.repeat(i * 20 + 1)
    const headers = { run, n: [String(i), 'again'], empty: '' }
    out.push({ partition: i % PARTITIONS, key, value, headers, timestamp: String(start + i) })
  }
  return out
}

async function roundtrip() {
  const start = Date.now() - 3600_000
  const sent = {}
  const runs = []
  for (const [codec, compression] of [['none', CompressionTypes.None], ['gzip', CompressionTypes.GZIP], ['snappy', CompressionTypes.Snappy]]) {
    runs.push({ run: `${codec}-all-idempotent`, compression, acks: -1, idempotent: true })
  }
  for (const acks of [0, 1, -1]) {
    runs.push({ run: `none-${acks}`, compression: CompressionTypes.None, acks, idempotent: false })
  }
  for (const { run, compression, acks, idempotent } of runs) {
    sent[run] = records(run, start)
    const producer = kafka.producer({ idempotent, maxInFlightRequests: 1 })
    await producer.connect()
    for (let i = 0; i < 60; i += 15) {
      await producer.send({ topic: args.topic, compression, acks, messages: sent[run].slice(i, i + 15) })
    }
    await producer.disconnect()
  }
  const read = {}
  let missing = runs.length * 60
  const consumer = kafka.consumer({ groupId: args.topic, maxWaitTimeInMs: 100 })
  await consumer.connect()
  await consumer.subscribe({ topics: [args.topic], fromBeginning: true })
  await new Promise((resolve, reject) => {
    setTimeout(() => reject(new Error(`${missing} records are missing`)), 20_000).unref()
    consumer.run({
      eachMessage: async ({ partition, message: m }) => {
        const text = (b) => (b === null ? null : b.toString())
        const headers = { run: text(m.headers.run), n: m.headers.n.map(text), empty: text(m.headers.empty) }
        read[headers.run] ??= []
        read[headers.run].push({ partition, key: text(m.key), value: text(m.value), headers, timestamp: m.timestamp })
        if (--missing === 0) resolve()
      },
    })
  })
  for (const run of Object.keys(sent)) {
    for (let p = 0; p < PARTITIONS; p++) {
      const inPartition = (list) => list.filter((r) => r.partition === p)
      assert.deepStrictEqual(inPartition(read[run]), inPartition(sent[run]), run)
    }
  }
  emit('compared', runs.length * 60)
  await consumer.disconnect()
  const admin = kafka.admin()
  await admin.connect()
  const byPartition = (list) => Object.fromEntries(list.map((o) => [o.partition, o.offset]))
  assert.deepStrictEqual(byPartition(await admin.fetchTopicOffsetsByTimestamp(args.topic, start + 30))[0], '10')
  const end = String(20 * runs.length)
  assert.deepStrictEqual(byPartition(await admin.fetchTopicOffsets(args.topic)), { 0: end, 1: end, 2: end })
  await admin.disconnect()
}

async function newConsumer(retry, crashed) {
  const consumer = kafka.consumer({
    retry,
    groupId: args.group, sessionTimeout: 5000, heartbeatInterval: 300, rebalanceTimeout: 10_000, metadataMaxAge: 1000, maxWaitTimeInMs: 100,
  })
  consumer.on(consumer.events.CRASH, ({ payload }) => payload.restart || crashed(payload.error))
  await consumer.connect()
  await consumer.subscribe({ topics: [args.topic], fromBeginning: true })
  return consumer
}

// kafkajs runs one fetcher per broker. A fetcher that detects a new leader or partition rejoins the
// group while the others keep processing their batches, so the application must check that each
// partition is still assigned.
async function member() {
  const consumer = await newConsumer(undefined, (e) => emit('error', e))
  const admin = kafka.admin()
  await admin.connect()
  let assigned = []
  consumer.on(consumer.events.GROUP_JOIN, ({ payload }) => { assigned = payload.memberAssignment[args.topic] ?? [] })
  const committed = (partition) => admin.fetchOffsets({ groupId: args.group, topics: [args.topic] }).then(
    ([{ partitions }]) => partitions.find((p) => p.partition === partition)?.offset,
    () => new Promise((resolve) => setTimeout(resolve, 50)).then(() => committed(partition)),
  )
  await consumer.run({
    autoCommit: false,
    eachBatchAutoResolve: false,
    // Avoid consumer.commitOffsets: it wraps the broker's error, so the consumer neither rejoins
    // nor rediscovers the coordinator.
    eachBatch: async ({ batch, heartbeat, resolveOffset, commitOffsetsIfNecessary }) => {
      const { partition } = batch
      if (!assigned.includes(partition)) return
      const [first, last] = [batch.firstOffset(), batch.lastOffset()]
      const offset = String(BigInt(last) + 1n)
      const done = () => {
        resolveOffset(last) // Prevents redelivery if the next heartbeat fails.
        emit('done', partition, first, last)
      }
      emit('got', partition, first, last)
      try {
        await commitOffsetsIfNecessary({ topics: [{ topic: args.topic, partitions: [{ partition, offset }] }] })
      } catch (e) {
        if (await committed(partition) === offset) done() // Committed despite the error.
        throw e
      }
      done()
      await heartbeat()
    },
  })
  await stopRequested
  await Promise.all([consumer.disconnect(), admin.disconnect()])
}

// kafkajs crashes if a connection breaks during coordinator discovery. The application then
// restarts its clients, as it would after being killed.
async function copy() {
  while (await copyUntilCrash()) emit('crashed')
}

async function copyUntilCrash() {
  const producer = kafka.producer({ transactionalId: args.txid, transactionTimeout: 20_000, maxInFlightRequests: 1, idempotent: true })
  await producer.connect()
  await (await producer.transaction()).abort() // Fence the old producer before fetching offsets.
  let crash
  const crashed = new Promise((resolve) => { crash = resolve })
  const consumer = await newConsumer({ restartOnFailure: async () => false }, (e) => {
    console.error(e)
    crash(true)
  })
  await consumer.run({
    autoCommit: false,
    eachBatch: async ({ batch, heartbeat, resolveOffset }) => {
      const { partition } = batch
      const transaction = await producer.transaction()
      try {
        const messages = batch.messages.map((m) => ({ key: m.key, value: `${m.value}+`, partition }))
        await transaction.send({ topic: args.out, messages })
        const offset = String(BigInt(batch.lastOffset()) + 1n)
        await transaction.sendOffsets({ consumerGroupId: args.group, topics: [{ topic: args.topic, partitions: [{ partition, offset }] }] })
      } catch (e) {
        await transaction.abort()
        throw e
      }
      await transaction.commit()
      resolveOffset(batch.lastOffset())
      emit('committed', batch.messages.length)
      await heartbeat()
    },
  })
  const restart = await Promise.race([stopRequested, crashed])
  await Promise.allSettled([consumer.disconnect(), producer.disconnect()])
  return restart === true
}

const requireError = (type, call) => assert.rejects(call, (e) => {
  const types = (e.errors ?? [e]).map((x) => x.type ?? x.cause?.type)
  assert.ok(types.includes(type), `unexpected error ${types} ${e}`)
  return true
})

// Polls until read() returns want. Apache Kafka responds before a change is visible.
async function eventually(read, want) {
  for (const deadline = Date.now() + 10_000; ; await new Promise((resolve) => setTimeout(resolve, 20))) {
    const got = await read()
    if (isDeepStrictEqual(got, want)) return
    if (Date.now() > deadline) assert.deepStrictEqual(got, want)
  }
}

async function adminTopics(client, topic) {
  const configEntries = [{ name: 'retention.ms', value: '1234567' }, { name: 'cleanup.policy', value: 'compact' }]
  const createTopic = (overrides) => client.createTopics({
    waitForLeaders: false, // kafkajs does not retry if Metadata does not list the topic yet.
    topics: [{ topic, numPartitions: 2, replicationFactor: 1, configEntries, ...overrides }],
  })
  assert.ok(await client.createTopics({ validateOnly: true, waitForLeaders: false, topics: [{ topic, numPartitions: 2 }] }))
  assert.ok(!(await client.listTopics()).includes(topic), 'topic was created despite validateOnly')
  assert.ok(await createTopic())
  assert.strictEqual(await createTopic(), false)
  await requireError('INVALID_TOPIC_EXCEPTION', () => createTopic({ topic: 'a b' }))
  await requireError('INVALID_REPLICATION_FACTOR', () => createTopic({ topic: topic + '3', replicationFactor: 3 }))
  await eventually(async () => {
    const described = await client.fetchTopicMetadata({ topics: [topic] }).then((m) => m.topics[0].partitions, () => [])
    return Object.fromEntries(described.map((p) => [p.partitionId, [p.leader, ...p.isr]]))
  }, { 0: [1, 1], 1: [1, 1] })
  await client.createPartitions({ topicPartitions: [{ topic, count: 5 }] })
  await requireError('INVALID_PARTITIONS', () => client.createPartitions({ topicPartitions: [{ topic, count: 3 }] }))
  await eventually(async () => (await client.fetchTopicMetadata({ topics: [topic] })).topics[0].partitions.length, 5)
}

async function adminConfigs(client, topic) {
  const read = async (type, name) => {
    const { resources } = await client.describeConfigs({ includeSynonyms: false, resources: [{ type, name }] })
    return Object.fromEntries(resources[0].configEntries.map((c) => [c.configName, c.configValue]))
  }
  const topicConfigs = async () => {
    const c = await read(2, topic)
    return [c['retention.ms'], c['cleanup.policy']]
  }
  await eventually(topicConfigs, ['1234567', 'compact'])
  const alter = (value) => client.alterConfigs({ resources: [{ type: 2, name: topic, configEntries: [{ name: 'retention.ms', value }] }] })
  await alter('7654321')
  await eventually(topicConfigs, ['7654321', 'delete']) // AlterConfigs replaces all configs.
  await requireError('INVALID_CONFIG', () => alter('x'))
  assert.ok((await read(4, '1'))['log.retention.hours'], 'broker configs are incomplete')
}

async function adminOffsets(client, topic) {
  const producer = kafka.producer()
  await producer.connect()
  const messages = [...Array(10).keys()].map((i) => ({ value: String(i), partition: 0, timestamp: String(1_000_000 + i) }))
  await producer.send({ topic, messages })
  await producer.disconnect()
  const watermarks = async () => {
    const { low, high } = (await client.fetchTopicOffsets(topic)).find((p) => p.partition === 0)
    return [low, high]
  }
  assert.deepStrictEqual(await watermarks(), ['0', '10'])
  await client.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '4' }] })
  assert.deepStrictEqual(await watermarks(), ['4', '10'])
}

async function adminGroups(client, topic) {
  const groupId = topic + '-group'
  const listed = async () => (await client.listGroups()).groups.some((g) => g.groupId === groupId)
  await client.setOffsets({ groupId, topic, partitions: [{ partition: 0, offset: '7' }] })
  assert.ok(await listed(), 'group is not listed')
  const committed = (await client.fetchOffsets({ groupId, topics: [topic] }))[0].partitions.find((p) => p.partition === 0)
  assert.strictEqual(committed.offset, '7')
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 100 })
  await consumer.connect()
  await consumer.subscribe({ topics: [topic] })
  const first = await new Promise((resolve) => {
    consumer.run({ autoCommit: false, eachMessage: async ({ message }) => resolve(message.offset) })
  })
  assert.strictEqual(first, '7')
  const describe = async () => (await client.describeGroups([groupId])).groups[0]
  let d = await describe()
  assert.deepStrictEqual([d.state, d.members.length], ['Stable', 1])
  const failed = await client.deleteGroups([groupId]).then(() => null, (e) => e.groups[0].error.type)
  assert.strictEqual(failed, 'NON_EMPTY_GROUP')
  await consumer.disconnect()
  d = await describe()
  assert.strictEqual(d.state, 'Empty')
  await client.deleteGroups([groupId])
  assert.ok(!(await listed()), 'deleted group is still listed')
}

async function admin() {
  const client = kafka.admin({ retry: { retries: 2 } })
  await client.connect()
  assert.deepStrictEqual((await client.describeCluster()).brokers.map((b) => b.nodeId), [1])
  await adminTopics(client, args.topic)
  await adminConfigs(client, args.topic)
  await adminOffsets(client, args.topic)
  await adminGroups(client, args.topic)
  await client.deleteTopics({ topics: [args.topic] })
  await eventually(async () => (await client.listTopics()).includes(args.topic), false)
  await requireError('UNKNOWN_TOPIC_OR_PARTITION', () => client.deleteTopics({ topics: [args.topic] }))
  await client.disconnect()
  emit('compared', 1)
}

// Produces numbered records to every partition with the library's default configuration. Each
// partition always uses the same producer.
async function write() {
  const producers = clients().map((client) => client.producer())
  await Promise.all(producers.map((producer) => producer.connect()))
  let stopping = false
  stopRequested.then(() => { stopping = true })
  let n = 0
  for (; !stopping; n++) {
    const messages = (i) => [...Array(Number(args.partitions)).keys()].filter((p) => p % producers.length === i).map((partition) => ({ partition, value: String(n) }))
    await Promise.all(producers.map((producer, i) => producer.send({ topic: args.topic, messages: messages(i) }).catch((e) => emit('error', e))))
    await new Promise((resolve) => setTimeout(resolve, 10))
  }
  await Promise.all(producers.map((producer) => producer.disconnect()))
  emit('wrote', n)
}

// Consumes in a group with auto-commit, using one member per authentication method.
async function read() {
  const timeouts = args.timeout && { sessionTimeout: Number(args.timeout), rebalanceTimeout: Number(args.timeout) }
  const consumers = (kafka ? [kafka] : clients()).map((client) => client.consumer({ groupId: args.group, ...timeouts }))
  await Promise.all(consumers.map(async (consumer) => {
    consumer.on(consumer.events.CRASH, ({ payload }) => emit('error', payload.error))
    await consumer.connect()
    await consumer.subscribe({ topics: [args.topic], fromBeginning: true })
    await consumer.run({ eachBatch: async ({ batch }) => emit('got', batch.partition, batch.firstOffset(), batch.lastOffset()) })
  }))
  await stopRequested
  await Promise.all(consumers.map((consumer) => consumer.disconnect()))
}

async function authenticate() {
  const producer = clients()[0].producer()
  try {
    await producer.connect()
  } catch (e) {
    if (e.name !== 'KafkaJSSASLAuthenticationError') throw e
    emit('rejected', e.message)
    return
  }
  const [{ baseOffset }] = await producer.send({ topic: args.topic, messages: [{ value: 'hello' }] })
  await producer.disconnect()
  emit('wrote', baseOffset)
}

async function scan() {
  const consumers = await Promise.all(['read_uncommitted', 'read_committed'].map(async (level) => {
    const groupId = `${args.client}.${level}`
    const client = new Kafka({ clientId: groupId, brokers: [args.bootstrap], logLevel: logLevel.WARN })
    const consumer = client.consumer({ groupId, readUncommitted: level === 'read_uncommitted', maxWaitTimeInMs: 500 })
    await consumer.connect()
    await consumer.subscribe({ topics: args.topics.split(','), fromBeginning: true })
    await consumer.run({ eachMessage: async ({ topic, message }) => emit('record', level, topic, message.offset) })
    return consumer
  }))
  await stopRequested
  await Promise.all(consumers.map((consumer) => consumer.disconnect()))
}

const roles = { roundtrip, member, copy, admin, authenticate, write, read, scan }
roles[role]().then(() => {
  emit('left')
  process.exit(0)
}, (e) => {
  console.error(e)
  process.exit(1)
})
