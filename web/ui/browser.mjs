// The pages in a real browser, over a broker that this starts: node browser.mjs [DIRECTORY for screenshots].
// Needs bin/minikafka (make build) and chromium.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { mkdtempSync, mkdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { chromium } from 'playwright-core'

const binary = resolve(process.env.MINIKAFKA_TEST_BINARY ?? join(import.meta.dirname, '../../bin/minikafka'))
const work = mkdtempSync(join(tmpdir(), 'console-'))
const shots = process.argv[2] && resolve(process.argv[2])
if (shots) mkdirSync(shots, { recursive: true })
const port = 25000 + Math.floor(Math.random() * 5000)
const kafka = `127.0.0.1:${port}`, site = `http://127.0.0.1:${port + 1}`

function tool(name, args, input) {
  const called = join(work, name)
  try { symlinkSync(binary, called) } catch { /* it is there */ }
  return execFileSync(called, ['--bootstrap-server', kafka, ...args], { input, encoding: 'utf8', timeout: 60_000 })
}

const broker = spawn(binary, ['--data-dir', join(work, 'data'), '--http', site.slice(7), '--log-level', 'warn',
  '--override', `listeners=PLAINTEXT://${kafka},SASL_PLAINTEXT://127.0.0.1:${port + 2}`, '--override', 'sasl.enabled.mechanisms=SCRAM-SHA-256',
  '--override', 'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', '--override', 'super.users=User:ANONYMOUS'], { stdio: ['ignore', 'ignore', 'inherit'] })
let browser
try {
  while (!await fetch(site + '/readyz').then(r => r.ok, () => false)) {
    assert.equal(broker.exitCode, null, 'the broker has ended')
    await new Promise(r => setTimeout(r, 50))
  }
  const evil = '<img src=x onerror="document.title=\'owned\'"><script>document.title="owned"</script>'
  tool('kafka-topics', ['--create', '--topic', 'orders', '--partitions', '3'])
  for (let i = 0; i < 12; i++) tool('kafka-topics', ['--create', '--topic', `service-${i}.events`, '--partitions', String(i % 4 + 1)])
  const rest = ',"big":12345678901234567890,"none":[],"deep":[1,{"a":"}"}]}'
  const lines = Array.from({ length: 120 }, (_, i) => `source:web,trace:${i}\tcustomer-${i % 7}\t${JSON.stringify({ order: i, item: ['tea', 'coffee', 'cocoa'][i % 3], price: i * 1.5 }).replace('}', rest)}`)
  tool('kafka-console-producer', ['--topic', 'orders', '--property', 'parse.key=true', '--property', 'parse.headers=true'], lines.join('\n') + `\nevil:${evil.replaceAll(',', '')}\tevil\t${evil}\n`)
  tool('kafka-console-consumer', ['--topic', 'orders', '--group', 'billing', '--from-beginning', '--max-messages', '80'])

  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium', args: ['--no-sandbox'] })
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } })
  const problems = []
  page.on('console', m => { if (['error', 'warning'].includes(m.type())) problems.push(m.text()) })
  page.on('pageerror', e => problems.push(String(e)))
  page.on('request', r => { if (!r.url().startsWith(site) && !r.url().startsWith('data:')) problems.push('asked elsewhere: ' + r.url()) })
  const shot = async name => { if (shots) await page.screenshot({ path: join(shots, name + '.png') }) }

  await page.goto(site)
  await page.getByText('all partitions in sync').waitFor()
  await page.getByRole('cell', { name: kafka }).waitFor()
  await shot('overview')
  await page.getByRole('link', { name: '1', exact: true }).first().click()
  await page.getByRole('heading', { name: 'Directories' }).waitFor()
  await page.getByRole('cell', { name: 'authorizer.class.name' }).waitFor()
  await shot('broker')

  await page.getByRole('link', { name: 'Topics', exact: true }).click()
  await page.getByRole('link', { name: 'service-3.events' }).waitFor()
  await shot('topics')
  await page.getByRole('searchbox').fill('orders')
  await page.getByRole('link', { name: 'service-3.events' }).waitFor({ state: 'detached' })
  await page.getByRole('link', { name: 'orders' }).click()
  await page.getByRole('heading', { name: 'Partitions' }).waitFor()
  assert.equal(await page.locator('tbody').first().locator('tr').count(), 3)
  await shot('topic')

  await page.getByRole('link', { name: 'Messages' }).click()
  await page.getByText('50 shown').waitFor()
  await page.getByRole('button', { name: 'Older ones' }).click()
  await page.getByText('100 shown').waitFor()
  await page.getByRole('button', { name: 'Older ones' }).click()
  await page.getByText('121 shown').waitFor()
  await page.locator('tr', { hasText: 'evil' }).getByRole('button').click()
  await page.locator('pre', { hasText: evil }).waitFor()
  assert.ok(!(await page.title()).includes('owned'), 'a record has become a script')
  await page.getByLabel('From').selectOption('oldest')
  await page.getByText('50 shown').waitFor()
  await page.locator('tr', { hasText: '"order":' }).first().getByRole('button').press('Enter')
  await page.locator('pre', { hasText: /^\{\n  "order": \d+,\n  "item": "\w+",\n  "price": [\d.]+,\n  "big": 12345678901234567890,\n  "none": \[\],\n  "deep": \[\n    1,\n    \{\n      "a": "\}"\n    \}\n  \]\n\}$/ }).waitFor()
  await shot('messages')
  await page.getByLabel('Show as').selectOption('hex')
  await page.getByText('000000  7b 22 6f').waitFor()

  await page.getByLabel('Show as').selectOption('auto')
  await page.getByRole('searchbox').fill('"order":77,')
  await page.getByRole('searchbox').press('Enter')
  await page.getByText('1 found in 121 of 121 offsets').waitFor()
  await page.getByText('1 shown').waitFor()
  await shot('search')
  await page.getByText('Export', { exact: true }).click()
  const download = page.waitForEvent('download')
  await page.getByRole('link', { name: 'Download' }).click()
  const file = await download
  assert.equal(file.suggestedFilename(), 'orders.jsonl')
  assert.equal(JSON.parse(readFileSync(await file.path(), 'utf8')).value, JSON.stringify({ order: 77, item: 'cocoa', price: 115.5 }).replace('}', rest))
  await page.getByRole('searchbox').fill('')
  await page.getByLabel('From').selectOption('live')
  await page.getByText('New records appear here').waitFor()
  await page.getByText('1 shown').waitFor({ state: 'detached' })
  tool('kafka-console-producer', ['--topic', 'orders'], 'fresh from the farm\n')
  await page.getByText('fresh from the farm').waitFor()
  await shot('live')

  await page.getByRole('link', { name: 'Groups' }).click()
  await page.getByRole('link', { name: 'billing' }).waitFor()
  await shot('groups')
  await page.getByRole('link', { name: 'billing' }).click()
  await page.getByText('Nobody is in the group').waitFor()
  await page.getByText(/^Nobody reads: \d+ offsets wait$/).waitFor()
  await shot('group')

  await page.getByText('Go on from other offsets').click()
  await page.getByRole('button', { name: 'Reset' }).click()
  await page.getByText(/^It would go on from: partition 0: 0 /).waitFor()

  await page.getByRole('link', { name: 'Topics', exact: true }).click()
  await page.getByText('Create a topic').click()
  await page.getByRole('textbox', { name: 'Name' }).fill('made.here')
  await page.getByRole('spinbutton', { name: 'Partitions' }).fill('2')
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByText('There is made.here now.').waitFor()
  await shot('changes')
  await page.getByText('There is made.here now.').getByRole('link').click()
  await page.getByRole('link', { name: 'Messages' }).click()
  await page.getByText('Write a record').click()
  await page.getByLabel('Value', { exact: true }).fill('written here')
  await page.getByRole('button', { name: 'Write' }).click()
  await page.getByRole('cell', { name: 'written here' }).waitFor()
  await page.getByRole('link', { name: 'made.here' }).click()
  await page.getByText('Delete the topic').click()
  await page.getByLabel('Its name, to be sure').fill('made.here')
  await page.getByRole('button', { name: 'Delete with all its records' }).click()
  await page.getByRole('heading', { name: 'Topics' }).waitFor()

  // form fills in what a page has behind one of its summaries, and sends it.
  const form = async (name, fields, button) => {
    await page.getByText(name, { exact: true }).click()
    for (const [label, value] of Object.entries(fields)) {
      const field = page.locator('details[open]').getByLabel(new RegExp('^' + label))
      await (await field.evaluate(f => f.tagName) === 'SELECT' ? field.selectOption(value) : field.fill(value))
    }
    await page.getByRole('button', { name: button, exact: true }).click()
  }
  const reader = spawn(join(work, 'kafka-console-consumer'), ['--bootstrap-server', kafka, '--topic', 'orders', '--group', 'billing', '--consumer-property', 'client.id=billing-1'], { stdio: 'ignore' })
  await page.getByRole('link', { name: 'Connections' }).click()
  await page.getByRole('cell', { name: 'billing-1' }).first().waitFor()
  await shot('connections')
  reader.kill()
  await page.getByRole('link', { name: 'Users' }).click()
  await form('Create a user, or change a password', { Name: evil, Password: 'tea' }, 'Save')
  await page.getByRole('cell', { name: 'SCRAM-SHA-256, SCRAM-SHA-512' }).waitFor()
  assert.equal(await page.getByLabel('Password').inputValue(), '', 'a password stays in the page')
  await page.getByRole('button', { name: 'Delete ' }).press('Enter')
  await page.getByRole('button', { name: 'Really delete ' }).press('Enter')
  await page.getByText('No user has a password').waitFor()
  await page.locator('details[open]').getByLabel('Name').fill('alice')
  await page.getByLabel('Password').fill('secret')
  await page.getByRole('button', { name: 'Save' }).click()
  await page.getByRole('cell', { name: 'alice', exact: true }).waitFor()
  await shot('users')
  await page.getByRole('link', { name: 'ACLs' }).click()
  await form('Create an ACL', { User: 'alice', On: 'group', Name: 'billing' }, 'Create')
  await page.getByRole('cell', { name: 'group billing', exact: true }).waitFor()
  await shot('acls')
  await page.getByRole('link', { name: 'Quotas' }).click()
  await form('Set a quota', { User: 'alice', 'Client id': '*', To: '1000000' }, 'Set')
  await page.getByRole('cell', { name: 'user alice, each client id without its own', exact: true }).waitFor()
  await shot('quotas')

  await page.getByRole('link', { name: 'Log in' }).click()
  await page.getByRole('heading', { name: 'Log in' }).waitFor() // the page before has a field for a user, too
  await page.getByLabel('User').fill('alice')
  await page.getByLabel('Password').fill('wrong')
  await shot('login')
  await page.getByRole('button', { name: 'Log in' }).click()
  await page.getByText('the user or the password is wrong').waitFor()
  await page.getByLabel('Password').fill('secret')
  await page.getByLabel('Password').press('Enter')
  await page.getByRole('button', { name: 'Log out' }).waitFor()
  assert.ok(!await page.evaluate(() => document.cookie + JSON.stringify(localStorage) + document.documentElement.outerHTML).then(all => /secret|minikafka\d/.test(all)), 'the page has the password or the cookie')
  await page.getByRole('link', { name: 'Topics', exact: true }).click()
  await page.getByText('There are no topics yet').waitFor()
  await page.getByRole('link', { name: 'Users' }).click()
  await page.getByText('CLUSTER_AUTHORIZATION_FAILED').waitFor()
  await page.getByRole('button', { name: 'Log out' }).click()
  await page.getByRole('cell', { name: 'alice', exact: true }).waitFor()
  problems.splice(0, problems.length, ...problems.filter(p => !/40[13]/.test(p))) // chromium notes each answer of these

  await page.emulateMedia({ colorScheme: 'dark' })
  await page.setViewportSize({ width: 380, height: 800 })
  for (const [name, path] of [['overview', ''], ['messages', 'topics/orders/messages'],
    ['connections', 'connections'], ['acls', 'acls'], ['quotas', 'quotas']]) {
    await page.goto(`${site}/#/${path}`)
    await page.locator('tbody tr').first().waitFor()
    const wide = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth)
    assert.ok(wide <= 0, `${name} is ${wide} pixels wider than a narrow screen`)
    await shot(name + '-dark-narrow')
  }
  assert.deepEqual(problems, [])
  console.log('console: passed')
} finally {
  await browser?.close()
  broker.kill()
  await new Promise(r => broker.exitCode === null ? broker.once('exit', r) : r())
  rmSync(work, { recursive: true })
}
