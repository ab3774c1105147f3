// Against Apache Kafka, every page of `minikafka console` works or is absent.
import assert from 'node:assert/strict'
import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { binary, freePorts } from './cluster.mjs'

const run = promisify(execFile)
const apacheKafka = join(import.meta.dirname, '../../../compat-tests/apache-kafka')

/** @type {(t: import('./harness.mjs').Harness, url: string) => Promise<void>} */
async function checkPages(t, url) {
  const page = await t.newPage({ url: () => url })
  /** @type {string[]} */
  const failures = []
  page.on('response', r => r.ok() || failures.push(`${r.status()} ${r.url()}`))
  /** @type {(path: string, ...texts: (string | RegExp)[]) => Promise<void>} */
  const visit = async (path, ...texts) => {
    await t.open(page, path)
    for (const text of texts) await page.locator('main').getByText(text).first().waitFor()
    const shown = await page.locator('main').innerText()
    const stray =
      /minikafka\.(?!http\.console\.connect)|incomplete|unavailable|History|Timeline|Recent events|Applications/
    const problems = [stray.exec(shown), ...(await page.getByRole('alert').allInnerTexts())]
    // The documentation of a config can have any word.
    for (const problem of problems.slice(path.endsWith('/configs') ? 1 : 0))
      if (problem) failures.push(`${path}: ${problem}`)
  }
  const pages = {
    '': ['healthy', 'Broker 1'],
    topics: ['orders'],
    groups: ['billing'],
    schemas: ['--schema-registry'],
    transactions: [],
    connectors: ['--connect-url'],
    locks: [],
    brokers: ['leader'],
    users: ['Default access: allow. The cluster has no authorizer'],
    acls: ['Default access: allow. The cluster has no authorizer', 'super.users on all nodes'],
    quotas: [],
  }
  for (const [path, texts] of Object.entries(pages)) await visit(path, ...texts)
  assert.deepEqual(
    (
      await page.locator('#navigation a').evaluateAll(links => links.map(a => a.hash.slice(2)))
    ).sort(),
    Object.keys(pages).sort(),
  )
  await visit('brokers/1', 'Log directories')
  await visit('brokers/1/configs')
  await visit('groups/billing', 'orders')
  await visit('groups/late', 'Will it catch up?', /the oldest waiting record is \d+/)
  await visit('topics/orders/consumers', 'billing')
  await visit('topics/orders/overview', 'in sync')
  await visit('topics/orders/configs')
  await visit('topics/orders?from=live', 'New records appear here')
  await visit('topics/orders?from=time', 'coffee')
  await visit('topics/orders?q=tea', '1 found in 2 of 2 offsets')
  await t.press(page, 'Partition 0, offset 0')
  await page.locator('.trace').getByText('billing').waitFor()
  assert.equal(await page.locator('.trace').getByText('Producer').count(), 0)
  await page.getByRole('button', { name: 'Produce', disabled: true }).waitFor()
  await t.check(page, 'foreign')
  assert.deepEqual(failures, [])
  assert.equal((await page.request.get(`${url}/api/v1/events`)).status(), 404)
  await page.close()
}

/** @param {import('./harness.mjs').Harness} t */
export default async function (t) {
  const dir = mkdtempSync(join(tmpdir(), 'console-kafka-'))
  const [port] = await freePorts(2) // The controller takes the next port.
  const bootstrap = ['-b', `127.0.0.1:${port}`]
  let server
  try {
    await run(apacheKafka, ['start', String(port), dir, 'offsets.topic.num.partitions=1'])
    await t.eventually(() => run(binary, ['topic', 'create', 'orders', ...bootstrap]))
    await run(binary, ['produce', 'orders', 'tea', 'coffee', ...bootstrap])
    await t.eventually(() => run(binary, ['consume', 'orders', '--group', 'billing', ...bootstrap]))
    await run(binary, ['consume', 'orders', '--group', 'late', '--count', '1', ...bootstrap])
    server = spawn(binary, ['console', '--listen', '127.0.0.1:0', ...bootstrap], {
      stdio: ['ignore', 'pipe', 'inherit'],
    })
    const [line] = await Promise.race([once(server.stdout, 'data'), once(server, 'exit')])
    await checkPages(t, /http:\S+/.exec(line)[0])
  } finally {
    server?.kill()
    await run(apacheKafka, ['kill', dir])
    rmSync(dir, { recursive: true, force: true })
  }
}
