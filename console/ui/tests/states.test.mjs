// States that need a client which the test steps by itself, a restart of the broker, or a large picture.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { laptop } from './harness.mjs'
import { connectClient } from './wire.mjs'

const accept = 1,
  release = 2

// The scenarios share a broker. All start first, because a stall takes 35 seconds of the real clock.
function newScene(t, cluster, page) {
  const readers = page.getByRole('list', { name: 'Readers' }).getByRole('listitem')
  const clients = []
  const connect = async name => {
    clients.push(await connectClient(cluster.bootstrap, name))
    return clients.at(-1)
  }
  return {
    t,
    cluster,
    page,
    readers,
    clients,
    connect,
    listed: name => readers.filter({ has: page.getByRole('link', { name, exact: true }) }),
    produce: (topic, count, partition = 0) =>
      cluster.cliWithInput('tea\n'.repeat(count), 'produce', topic, '--partition', `${partition}`),
    async join(group, topic, partitions) {
      const client = await connect(group)
      return { ...client, ...(await client.join(group, topic, partitions)) }
    },
  }
}

// startFetchingAhead imitates librdkafka, which keeps fetching while the handler hangs on its first record.
async function startFetchingAhead({ join, produce }) {
  let client = await join('hung', 'letters'),
    offset = 0
  return {
    async step() {
      await produce('letters', 3)
      offset = await client.fetch('letters', offset)
    },
    setConnection(other) {
      client = other
    },
  }
}

// startShareGroup releases a record twice, accepts it, and never fetches the next.
async function startShareGroup({ t, cluster, connect, produce }) {
  const config = ['--add-config', 'share.auto.offset.reset=earliest']
  await cluster.tool('kafka-configs', ['--alter', '--group', 'workers', ...config])
  await produce('jobs', 1)
  const topic = await cluster.json('topic', 'show', 'jobs')
  const member = await (await connect('workers')).joinShareGroup('workers', topic)
  const receive = async type => {
    if (!(await member.fetch(type)).includes('tea'))
      await t.eventually(async () => {
        await member.heartbeat()
        assert.match(await member.fetch(), /tea/)
      })
  }
  for (const type of [undefined, release, release]) await receive(type)
  await member.fetch(accept)
  await produce('jobs', 1)
  return member
}

// startEndedServices ends a service, a sink that has failed, and a consumer whose successor knows its offset.
async function startEndedServices({ join, produce }) {
  for (const [group, topic] of [
    ['exited', 'parcels'],
    ['connect-sink', 'lines'],
    ['database', 'rows'],
  ]) {
    await produce(topic, 2)
    const client = await join(group, topic)
    await client.fetch(topic, 0)
    if (group === 'exited') await client.commit(2)
    await client.leave()
    client.close()
  }
  return await join('database', 'rows')
}

async function checkStalls({ t, page, readers, listed }) {
  await t.open(page, '')
  await listed('hung')
    .getByText(/\d+ records wait; it has committed nothing/)
    .waitFor()
  await listed('exited').getByText('no members; 4 records wait').waitFor()
  await listed('workers').getByText('1 record waits from offset 1').waitFor()
  await listed('stuck').getByText('not moving').waitFor()
  await listed('audit').getByText('held back').waitFor()
  assert.match((await readers.allInnerTexts()).join(), /hung in.*stuck in.*exited in/s)
  assert.doesNotMatch(await listed('workers').innerText(), /offset 0/)
  assert.equal(await page.getByText(/more readers?/).count(), 0)
  await t.check(page, 'states-problems', { fullPage: true })

  await t.open(page, 'groups/database')
  await readers.getByText('caught up').waitFor()
  await t.open(page, 'groups/connect-sink')
  await readers.getByText('no members; 2 records wait').waitFor()
  assert.doesNotMatch(await readers.textContent(), /offset 0/)
  await t.open(page, 'groups/replay')
  await readers.getByText('reading').waitFor()
  assert.doesNotMatch(await readers.textContent(), /not moving/)
  await t.open(page, 'groups/workers')
  await page.locator('.tile', { hasText: /^Redelivered\s*2\s*since .*\d/ }).waitFor()
}

async function checkRestart({ t, cluster, page, listed, connect }, hung) {
  await cluster.stopNode(1)
  await cluster.startNode(1)
  hung.setConnection(await connect('hung'))
  await hung.step()
  await t.open(page, '')
  for (const name of ['hung', 'stuck', 'audit']) await listed(name).waitFor()
  await t.open(page, 'groups/hung')
  await t.eventually(async () => {
    const text = await page.locator('main').innerText()
    assert.equal(/up to (\d+) records wait/.exec(text)[1], /Total lag\s*up to (\d+)/.exec(text)[1])
  })
}

async function checkBusyTopic({ t, cluster, page }) {
  const producer = cluster.spawnCli(
    'perf',
    'produce',
    'busy-0',
    '--rate',
    '2000',
    '--duration',
    '5m',
  )
  await t.open(page, 'topics/busy-0/overview')
  for (const seen = new Set(); seen.size < 30; ) {
    const response = await page.request.get(`${cluster.url()}/api/v1/topics/busy-0`)
    const [{ highWatermark, lastStableOffset }] = (await response.json()).partitions
    assert.equal(lastStableOffset, highWatermark)
    assert.equal(await page.getByText('transaction open').count(), 0)
    seen.add(highWatermark)
  }
  producer.kill()
}

// checkLargePicture draws twenty services, and topics whose names differ only at their ends.
async function checkLargePicture({ t, cluster, page, join, produce }) {
  const topics = [1, 2, 3, 4, 5].map(v => `com.example.production.customer-events.v${v}`)
  await cluster.cli('topic', 'create', ...topics, '--partitions', '1')
  for (const [i, topic] of topics.entries()) {
    await cluster.cli(
      'produce',
      topic,
      'tea',
      'mate',
      '-X',
      `client.id=customer-gateway-eu-west-${i}`,
    )
    for (const role of ['billing', 'fraud-detection', 'search-indexer']) {
      const client = await join(`com.example.production.${role}-service.v${i + 1}`, topic)
      await client.commit(await client.fetch(topic, 0))
    }
  }
  await produce(topics[0], 1)
  await t.open(page, '?filter=com.example')
  const names = page.locator('.flow-graph li > :first-child')
  await t.eventually(async () => assert.equal(await names.count(), 25))
  const cut = await names.evaluateAll(all => all.filter(e => e.scrollWidth > e.clientWidth).length)
  assert.equal(cut, 0)
  const facts = page.locator('.flow-graph .client > small:last-child')
  for (const height of await facts.evaluateAll(all => all.map(e => e.offsetHeight)))
    assert.ok(height < 25, 'a healthy service has more than one line')
  await t.check(page, 'states-large', { fullPage: true })
}

/** @param {import('./harness.mjs').Harness} t */
export default async function (t) {
  const properties = {
    'share.coordinator.state.topic.num.partitions': 1,
    'share.coordinator.state.topic.replication.factor': 1,
    'share.coordinator.state.topic.min.isr': 1,
  }
  const cluster = await t.startCluster({ nodes: 1, secure: false, properties })
  const scene = newScene(t, cluster, await t.newPage(cluster, undefined, { viewport: laptop }))
  const { join, produce } = scene
  const busy = Array.from({ length: 10 }, (_, i) => `busy-${i}`)
  const topics = ['letters', 'jobs', 'parcels', 'lines', 'rows', 'orders', 'payments', ...busy]
  await cluster.cli('topic', 'create', ...topics, '--partitions', '1')
  await cluster.cli('topic', 'create', 'archive', '--partitions', '2')

  const transaction = cluster.spawnTool('kafka-producer-perf-test', [
    ...['--topic', 'payments', '--num-records', '9999', '--record-size', '9', '--throughput', '1'],
    ...['--transactional-id', 'checkout', '--transaction-duration-ms', '600000'],
    ...['--command-property', 'transaction.timeout.ms=600000'],
  ])
  cluster.spawnTool('kafka-console-consumer', [
    ...['--group', 'audit', '--topic', 'payments', '--from-beginning'],
    ...['--command-property', 'isolation.level=read_committed'],
  ])
  await Promise.all([produce('orders', 9), produce('archive', 900, 0), produce('archive', 9, 1)])
  const stuck = await join('stuck', 'orders')
  await stuck.fetch('orders', 0)
  await stuck.commit(1)
  const replay = await join('replay', 'archive', [0, 1])
  await replay.fetch('archive', 0)
  await replay.commit(0, 1)
  const hung = await startFetchingAhead(scene)
  const worker = await startShareGroup(scene)
  const successor = await startEndedServices(scene)
  await produce('parcels', 4)
  for (const topic of busy) await produce(topic, 500)

  let isChecked = false
  const traffic = (async () => {
    for (let offset = 1; !isChecked; offset++) {
      await Promise.all([hung.step(), worker.heartbeat(), successor.fetch('rows', 2), sleep(2000)])
      await replay.commit(offset)
    }
  })()
  try {
    await checkStalls(scene)
  } finally {
    isChecked = true
    await traffic
  }
  transaction.kill('SIGKILL')
  await checkRestart(scene, hung)
  await checkBusyTopic(scene)
  await checkLargePicture(scene)
  for (const client of scene.clients) client.close()
  await scene.page.close()
  await cluster.stop()
}
