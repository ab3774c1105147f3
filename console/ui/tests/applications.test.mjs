import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { promisify } from 'node:util'
import { binary } from './cluster.mjs'
import { laptop, narrow, wide, xss } from './harness.mjs'

// checkThemes checks a page with all axe-core rules in both themes and at both widths.
async function checkThemes(t, page, name) {
  for (const [colorScheme, viewport] of [
    ['dark', narrow],
    ['light', narrow],
    ['dark', wide],
    ['light', wide],
  ]) {
    await page.emulateMedia({ colorScheme })
    await page.setViewportSize(viewport)
    await page.evaluate(() => new Promise(done => requestAnimationFrame(() => setTimeout(done))))
    await page.locator('.loading').first().waitFor({ state: 'detached' })
    await t.check(page, `${name}-${colorScheme}-${viewport.width}`)
  }
}

// findLayoutFaults returns the text of the picture's boxes that cut off their facts or cover another box.
const findLayoutFaults = flow =>
  flow.locator('.flow-graph li').evaluateAll(boxes => {
    const overlaps = (a, b) => a.left === b.left && a.top < b.bottom && b.top < a.bottom
    const covers = (a, b) =>
      a !== b && overlaps(a.getBoundingClientRect(), b.getBoundingClientRect())
    const isCut = e => e.scrollWidth > e.clientWidth || e.scrollHeight > e.clientHeight
    return boxes
      .filter(a => [a, ...a.querySelectorAll('small')].some(isCut) || boxes.some(b => covers(a, b)))
      .map(box => box.textContent)
  })

// checkUserWithOneTopic requires that missing permissions do not look like an outage.
async function checkUserWithOneTopic(cluster, page) {
  const rule = ['--allow-principal', 'User:guest', '--operation', 'Read', '--topic', 'orders']
  await cluster.tool('kafka-acls', ['--add', ...rule])
  await page.evaluate(() => dispatchEvent(new Event('refresh')))
  await page.locator('.tile', { hasText: /^Topics\s*1$/ }).waitFor()
  await page.locator('.tile', { hasText: /^Active controller\s*unknown$/ }).waitFor()
  await page.getByText("Your permissions hide some of the cluster's health").waitFor()
  assert.equal(await page.locator('main :is(.warn, .bad, .notice, .failure)').count(), 0)
  assert.doesNotMatch(await page.locator('main').innerText(), /AUTHORIZATION|unavailable/)
}

export default async function (t) {
  const cluster = await t.startCluster({
    nodes: 1,
    properties: { 'auto.create.topics.enable': false },
  })
  const page = await t.newPage(cluster)
  const flow = page.getByRole('region', { name: 'Applications' })
  const node = (kind, text) =>
    flow.getByRole('list', { name: 'Pipeline' }).locator(`.${kind}`).filter({ hasText: text })

  // An empty broker shows commands that work as they are.
  await t.open(page, '')
  const commands = await page
    .getByRole('region', { name: 'First step' })
    .locator('pre')
    .textContent()
  assert.equal(await page.locator('.chart').count(), 0)
  await checkThemes(t, page, 'first-step')
  const { stdout } = await promisify(execFile)(
    'sh',
    ['-ec', `minikafka() { "$BINARY" "$@"; }\n${commands}`],
    {
      env: { ...process.env, BINARY: binary },
    },
  )
  assert.match(stdout, /hello/)
  await node('client', /demo.*nothing waits/).waitFor()
  await page.getByRole('region', { name: 'First step' }).waitFor({ state: 'detached' })

  // The group late starts at the latest offset, and two of its members share one partition.
  await cluster.cli('topic', 'create', 'orders', '--partitions', '1')
  const asClient = id => ['--topic', 'orders', '--command-property', `client.id=${id}`]
  await cluster.tool('kafka-console-producer', asClient(xss), 'tea\ncocoa\nmate\n')
  await cluster.cli('consume', 'orders', '--group', 'billing', '--count', '2')
  for (const id of ['late-1', `late-${xss}`])
    cluster.spawnTool('kafka-console-consumer', ['--group', 'late', ...asClient(id)])
  await node('client', xss).waitFor()
  await node('client', /billing.*no reader.*1 record waits/).waitFor()
  await node('client', /late.*caught up.*started at the end, after 3 records$/).waitFor()
  await node('topic', /^orders.*Consumers: (billing, late|late, billing)\./).waitFor()
  assert.doesNotMatch(await flow.textContent(), /Producers: minikafka|minikafka-console/)
  assert.equal(await page.getByRole('list', { name: 'Findings' }).count(), 0)
  await checkThemes(t, page, 'applications')
  await page.setViewportSize(laptop)
  await t.eventually(async () => assert.deepEqual(await findLayoutFaults(flow), []))
  await t.check(page, 'applications-laptop')

  await t.press(flow, 'late', 'link')
  await page
    .getByRole('list', { name: 'Readers' })
    .getByText('started at the end')
    .first()
    .waitFor()
  const reader = page.getByRole('list', { name: 'Readers' })
  await reader.getByText('1 of 2 members has no partition').waitFor({ state: 'attached' })
  assert.doesNotMatch(await reader.innerText(), /has no partition/)
  await reader.getByText('Details', { exact: true }).click()
  assert.match(await reader.innerText(), /has no partition/)
  const timeline = page.getByRole('region', { name: 'Timeline' })
  await timeline.locator('.track .assigned').filter({ hasText: 'orders-0' }).last().waitFor()
  await timeline.locator('.track .idle').last().waitFor()
  await timeline.getByRole('listitem').getByText('<img src=x').first().waitFor() // Its quotes are escaped.
  await checkThemes(t, page, 'group-timeline')
  await t.open(page, 'groups/billing')
  await t.fill(page, { 'List fetches and commits': true })
  await timeline.getByText('committed orders-0 at 2').waitFor()

  await t.open(page, 'topics/orders?from=oldest')
  await page.getByRole('list', { name: 'Readers' }).waitFor()
  await t.press(page, 'Partition 0, offset 1')
  const trace = page.locator('.trace dd')
  assert.ok((await trace.first().textContent()).startsWith(`${xss} on 127.0.0.1`))
  assert.match(await trace.nth(1).textContent(), /billing/)
  await checkThemes(t, page, 'record-trace')
  await t.press(page, 'Partition 0, offset 1')
  await t.press(page, 'Partition 0, offset 2')
  await trace.filter({ hasText: 'billing (at 2)' }).waitFor()

  // A topic or group that does not exist still has its readers.
  const diagnostics = page.getByRole('list', { name: 'Readers' })
  cluster.spawnTool('kafka-console-consumer', ['--group', 'typo', '--topic', 'ordres'])
  await t.open(page, 'topics/ordres')
  await diagnostics.getByText('no topic').first().waitFor()
  // Only librdkafka looks up a group without joining it, so the group's absence is simulated.
  await page.route('**/api/v1/groups/late', r =>
    r.fulfill({ status: 404, json: { error: 'no such group' } }),
  )
  await t.open(page, 'groups/late')
  await page.getByText('no such group').waitFor()
  await diagnostics.getByText('started at the end').first().waitFor()

  await cluster.cli('topic', 'create', ...Array.from({ length: 20 }, (_, i) => `idle-${i}`))
  await t.open(page, '')
  await flow.getByText(/^1[23] more topics/).waitFor()
  await t.check(page, 'applications-paged')
  await t.press(page, 'Next')
  await flow.getByText(/^[23] more topics/).waitFor()
  await node('topic', /^orders/).waitFor({ state: 'detached' })
  await t.fill(page, { 'Filter topics and clients': 'billing' })
  await t.eventually(async () => assert.equal(await node('topic', '').count(), 1))
  await page.close()

  await cluster.tool('kafka-configs', [
    '--alter',
    '--entity-type',
    'users',
    '--entity-name',
    'guest',
    '--add-config',
    'SCRAM-SHA-256=[password=secret]',
  ])
  const disabled = await t.startCluster({
    nodes: 1,
    properties: { 'minikafka.activity.enable': false },
  })
  await disabled.cli('topic', 'create', 'orders')
  for (const [target, user, reason] of [
    [disabled, undefined, 'minikafka.activity.enable=true'],
    [cluster, 'guest', 'You may not see what the clients do'],
  ]) {
    const other = await t.newPage(target, user)
    await t.open(other, '')
    await other.getByText(reason).waitFor()
    // The guest sees no topic, but the cluster is not empty.
    await other.getByRole('heading', { name: 'History' }).waitFor()
    if (user) await checkUserWithOneTopic(cluster, other)
    await t.check(other, `applications-${user ?? 'disabled'}`)
    await other.close()
    await target.stop()
  }
}
