// A sink fails in a real Kafka Connect worker. The console and the CLI name its error, and a restart clears it.
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { freePorts } from './cluster.mjs'

const run = promisify(execFile)
const root = join(import.meta.dirname, '../../..')
const apacheKafka = join(root, 'compat-tests/apache-kafka')

// The name has no slash, because the worker rejects every URL that has an encoded one.
const name = 'tea <i>shop & 茶?#1'
const secrets = /Tr0ub4dor|hunter2/
const rootCause =
  'SQLException: no table <b>teas</b> for offset 1 at jdbc:pg://db:5432/[hidden] with [hidden]'

/** @type {(cluster: {dir: string, bootstrap: string}, url: string) => Promise<import('node:child_process').ChildProcess>} */
async function startWorker({ dir, bootstrap }, url) {
  const version = (await run(apacheKafka, ['version'])).stdout.trim()
  const env = { ...process.env, TOOLS_VERSION: version, KAFKA_LOG_LEVEL: 'off' }
  const plugin = join(dir, 'plugins/sink')
  const source = join(root, 'compat-tests/harness/kafka/FailingSink.java')
  mkdirSync(join(plugin, 'META-INF/services'), { recursive: true })
  writeFileSync(
    join(plugin, 'META-INF/services/org.apache.kafka.connect.sink.SinkConnector'),
    'FailingSink',
  )
  await run(apacheKafka, ['tool', 'com.sun.tools.javac.Main', '-d', plugin, source], { env })
  const properties = [
    readFileSync(join(root, 'examples/connect/worker.properties'), 'utf8'),
    `bootstrap.servers=${bootstrap}`,
    `listeners=${url}`,
    `plugin.path=${join(dir, 'plugins')}`,
    'plugin.discovery=service_load',
    'offset.flush.interval.ms=500',
    'offset.storage.partitions=1',
  ]
  writeFileSync(join(dir, 'worker.properties'), properties.join('\n'))
  const main = 'org.apache.kafka.connect.cli.ConnectDistributed'
  return spawn(apacheKafka, ['tool', main, join(dir, 'worker.properties')], {
    env,
    stdio: ['ignore', 'ignore', 'inherit'],
  })
}

/** @type {(t: import('./harness.mjs').Harness, cluster: any, url: string) => Promise<import('playwright-core').Page>} */
async function checkFailureAndRestart(t, cluster, url) {
  const repairFile = join(cluster.dir, 'repaired')
  await cluster.cli('produce', 'orders', 'tea', 'coffee')
  // On a busy host, the worker's start can take longer than one wait.
  const connect = () => t.eventually(() => fetch(url))
  await connect().catch(connect).catch(connect)
  await t.eventually(async () => {
    const response = await fetch(`${url}/connectors`, {
      method: 'POST',
      headers: { 'Content-Type': 'application/json' },
      body: JSON.stringify({
        name,
        config: {
          'connector.class': 'FailingSink',
          topics: 'orders',
          'repair.file': repairFile,
          'connection.url': 'jdbc:pg://db:5432/shop;pw=hunter2',
          kennwort: 'Tr0ub4dor',
        },
      }),
    })
    assert.ok(response.ok, await response.text())
  })

  const page = await t.newPage(cluster)
  /** @type {Promise<string>[]} */
  const bodies = []
  page.on('response', r => bodies.push(r.text().catch(() => '')))
  const failures = page.getByRole('list', { name: 'Failed connectors' })
  await t.open(page, '')
  await failures.waitFor()
  assert.equal(await failures.locator('p').innerText(), rootCause)
  await t.check(page, 'connect-overview')
  await t.open(page, `groups/${encodeURIComponent(`connect-${name}`)}`)
  await failures.getByText(rootCause).waitFor()
  for (const command of [['trace'], ['group', 'show', `connect-${name}`]]) {
    const output = await cluster.cli(...command, '--connect-url', url)
    assert.ok(output.includes(`Task 0 of the sink connector "${name}" has failed.`), output)
    assert.ok(output.includes(rootCause), output)
  }

  await t.press(page, 'Connectors', 'link')
  await t.eventually(async () =>
    assert.deepEqual(await t.column(page, 'Connectors', 1), ['1 task failed']),
  )
  await t.check(page, 'connectors')
  await t.press(page, name, 'link')
  await page.getByText('Stack trace').click()
  await page.getByText('at FailingSink$FailingTask.put').waitFor()
  await t.checkViews(page, 'connector')

  /** @type {(state: string) => Promise<void>} */
  const awaitTask = state =>
    t.eventually(async () => assert.deepEqual(await t.column(page, 'Tasks', 1), [state]))
  writeFileSync(repairFile, '')
  await t.act(page, 'Restart')
  await awaitTask('Running')
  await t.eventually(async () =>
    assert.equal((await cluster.json('group', 'show', `connect-${name}`)).lag, 0),
  )
  assert.equal(await page.getByText(rootCause).count(), 0)
  await t.act(page, 'Pause')
  await awaitTask('Paused')
  await t.act(page, 'Resume')
  await awaitTask('Running')
  assert.match(await t.act(page, 'Restart task 0'), /Restarted task 0/)
  assert.doesNotMatch((await Promise.all(bodies)).join(), secrets)
  return page
}

/** @param {import('./harness.mjs').Harness} t */
export default async function (t) {
  const url = `http://127.0.0.1:${(await freePorts(1))[0]}`
  const cluster = await t.startCluster({
    nodes: 1,
    secure: false,
    properties: { 'minikafka.http.console.connect.url': url },
  })
  const worker = await startWorker(cluster, url)
  const page = await checkFailureAndRestart(t, cluster, url).finally(() => worker.kill('SIGKILL'))

  await t.open(page, '')
  await page.getByText(`unknown. Failed to reach Kafka Connect at ${url}`).waitFor()
  await page.getByRole('region', { name: 'Brokers' }).waitFor()
  await page.close()
}
