// End-to-end test of the console in Chromium. Usage: node browser.mjs [SCREENSHOT_DIR]
// Needs bin/minikafka (make build) and chromium.
import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { mkdtempSync, mkdirSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { chromium } from 'playwright-core'

const binary = resolve(process.env.MINIKAFKA_TEST_BINARY ?? join(import.meta.dirname, '../../bin/minikafka'))
const tempDir = mkdtempSync(join(tmpdir(), 'console-'))
const screenshotDir = process.argv[2] && resolve(process.argv[2])
if (screenshotDir) mkdirSync(screenshotDir, { recursive: true })
const port = 25000 + Math.floor(Math.random() * 5000)
const kafka = `127.0.0.1:${port}`, baseUrl = `http://127.0.0.1:${port + 1}`

function runTool(name, args, input) {
  const link = join(tempDir, name)
  try { symlinkSync(binary, link) } catch { /* The link already exists. */ }
  return execFileSync(link, ['--bootstrap-server', kafka, ...args], { input, encoding: 'utf8', timeout: 60_000 })
}

const broker = spawn(binary, ['--data-dir', join(tempDir, 'data'), '--http', baseUrl.slice(7), '--log-level', 'warn',
  '--override', `listeners=PLAINTEXT://${kafka},SASL_PLAINTEXT://127.0.0.1:${port + 2}`, '--override', 'sasl.enabled.mechanisms=SCRAM-SHA-256',
  '--override', 'authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer', '--override', 'super.users=User:ANONYMOUS'], { stdio: ['ignore', 'ignore', 'inherit'] })
const contenders = []
let browser
try {
  while (!await fetch(baseUrl + '/readyz').then(r => r.ok, () => false)) {
    assert.equal(broker.exitCode, null, 'the broker exited')
    await new Promise(r => setTimeout(r, 50))
  }
  const evil = '<img src=x onerror="document.title=\'owned\'"><script>document.title="owned"</script>'
  runTool('kafka-topics', ['--create', '--topic', 'orders', '--partitions', '3'])
  for (let i = 0; i < 12; i++) runTool('kafka-topics', ['--create', '--topic', `service-${i}.events`, '--partitions', String(i % 4 + 1)])
  const rest = ',"big":12345678901234567890,"none":[],"deep":[1,{"a":"}"}]}'
  const lines = Array.from({ length: 120 }, (_, i) => `source:web,trace:${i}\tcustomer-${i % 7}\t${JSON.stringify({ order: i, item: ['tea', 'coffee', 'cocoa'][i % 3], price: i * 1.5 }).replace('}', rest)}`)
  runTool('kafka-console-producer', ['--topic', 'orders', '--property', 'parse.key=true', '--property', 'parse.headers=true'], lines.join('\n') + `\nevil:${evil.replaceAll(',', '')}\tevil\t${evil}\n`)
  runTool('kafka-console-consumer', ['--topic', 'orders', '--group', 'billing', '--from-beginning', '--max-messages', '80'])

  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium', args: ['--no-sandbox'] })
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } })
  const problems = []
  page.on('console', m => { if (['error', 'warning'].includes(m.type())) problems.push(m.text()) })
  page.on('pageerror', e => problems.push(String(e)))
  page.on('request', r => { if (!r.url().startsWith(baseUrl) && !r.url().startsWith('data:')) problems.push('unexpected cross-origin request: ' + r.url()) })
  const screenshot = async name => { if (screenshotDir) await page.screenshot({ path: join(screenshotDir, name + '.png') }) }

  await page.goto(baseUrl)
  await page.getByText('healthy', { exact: true }).waitFor()
  await page.getByRole('cell', { name: kafka }).waitFor()
  await screenshot('overview')
  await page.getByRole('link', { name: '1', exact: true }).first().click()
  await page.getByRole('heading', { name: 'Log directories' }).waitFor()
  await page.getByRole('cell', { name: 'authorizer.class.name' }).waitFor()
  await screenshot('broker')

  await page.getByRole('link', { name: 'Topics', exact: true }).click()
  await page.getByRole('link', { name: 'service-3.events' }).waitFor()
  await screenshot('topics')
  await page.getByRole('searchbox').fill('orders')
  await page.getByRole('link', { name: 'service-3.events' }).waitFor({ state: 'detached' })
  await page.getByRole('link', { name: 'orders' }).click()
  await page.getByRole('heading', { name: 'Partitions' }).waitFor()
  assert.equal(await page.locator('tbody').first().locator('tr').count(), 3)
  await screenshot('topic')

  await page.getByRole('link', { name: 'Messages' }).click()
  await page.getByText('50 shown').waitFor()
  await page.getByRole('button', { name: 'Load older' }).click()
  await page.getByText('100 shown').waitFor()
  await page.getByRole('button', { name: 'Load older' }).click()
  await page.getByText('121 shown').waitFor()
  await page.locator('tr', { hasText: 'evil' }).getByRole('button').click()
  await page.locator('pre', { hasText: evil }).waitFor()
  assert.ok(!(await page.title()).includes('owned'), 'record data was executed as a script')
  await page.getByLabel('From').selectOption('oldest')
  await page.getByText('50 shown').waitFor()
  await page.locator('tr', { hasText: '"order":' }).first().getByRole('button').press('Enter')
  await page.locator('pre', { hasText: /^\{\n  "order": \d+,\n  "item": "\w+",\n  "price": [\d.]+,\n  "big": 12345678901234567890,\n  "none": \[\],\n  "deep": \[\n    1,\n    \{\n      "a": "\}"\n    \}\n  \]\n\}$/ }).waitFor()
  await screenshot('messages')
  await page.getByLabel('Show as').selectOption('hex')
  await page.getByText('000000  7b 22 6f').waitFor()

  await page.getByLabel('Show as').selectOption('auto')
  await page.getByRole('searchbox').fill('"order":77,')
  await page.getByRole('searchbox').press('Enter')
  await page.getByText('1 found in 121 of 121 offsets').waitFor()
  await page.getByText('1 shown').waitFor()
  await screenshot('search')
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
  runTool('kafka-console-producer', ['--topic', 'orders'], 'fresh from the farm\n')
  await page.getByText('fresh from the farm').waitFor()
  await screenshot('live')

  await page.getByRole('link', { name: 'Locks' }).click()
  await page.getByText(/^No locks/).waitFor()
  execFileSync(binary, ['lock', 'run', 'nightly', '-b', kafka, '--', 'true'])
  contenders.push(...['a', 'b', 'c'].map(host => spawn(binary, ['lock', 'run', 'scheduler', '-b', kafka, '--ttl', '2m', '--value', `host-${host}:8080`, '--', 'sleep', '600'], { stdio: 'ignore' })))
  await page.getByRole('row', { name: /^scheduler Held \d+ minikafka-\S+ on \S+ host-.:8080 minikafka-\S+ on \S+ minikafka-\S+ on/ }).waitFor()
  await page.getByRole('row', { name: /^nightly Free/ }).waitFor()
  await screenshot('locks')
  for (const contender of contenders) contender.kill()

  await page.getByRole('link', { name: 'Groups' }).click()
  await page.getByRole('link', { name: 'billing' }).waitFor()
  await screenshot('groups')
  await page.getByRole('link', { name: 'billing' }).click()
  await page.getByText('No active members').waitFor()
  await page.getByText(/^No active consumers: lag is \d+$/).waitFor()
  await screenshot('group')

  await page.getByText('Reset offsets').click()
  await page.getByRole('button', { name: 'Reset' }).click()
  await page.getByText(/^Dry run result: partition 0: 0 /).waitFor()

  await page.getByRole('link', { name: 'Topics', exact: true }).click()
  await page.getByText('Create topic').click()
  await page.getByRole('textbox', { name: 'Name' }).fill('new.topic')
  await page.getByRole('spinbutton', { name: 'Partitions' }).fill('2')
  await page.getByRole('button', { name: 'Create' }).click()
  await page.getByText('Created topic new.topic.').waitFor()
  await screenshot('changes')
  await page.getByText('Created topic new.topic.').getByRole('link').click()
  await page.getByRole('link', { name: 'Messages' }).click()
  await page.getByText('Produce').click()
  await page.getByLabel('Value', { exact: true }).fill('written here')
  await page.getByRole('button', { name: 'Send' }).click()
  await page.getByRole('cell', { name: 'written here' }).waitFor()
  await page.getByRole('link', { name: 'new.topic' }).click()
  await page.getByText('Delete topic').click()
  await page.getByLabel('Type the topic name to confirm').fill('new.topic')
  await page.getByRole('button', { name: 'Delete permanently' }).click()
  await page.getByRole('heading', { name: 'Topics' }).waitFor()

  // submitForm expands the named form, fills in its fields and submits it.
  const submitForm = async (name, fields, button) => {
    await page.getByText(name, { exact: true }).click()
    for (const [label, value] of Object.entries(fields)) {
      const field = page.locator('details[open]').getByLabel(new RegExp('^' + label))
      await (await field.evaluate(f => f.tagName) === 'SELECT' ? field.selectOption(value) : field.fill(value))
    }
    await page.getByRole('button', { name: button, exact: true }).click()
  }
  const consumer = spawn(join(tempDir, 'kafka-console-consumer'), ['--bootstrap-server', kafka, '--topic', 'orders', '--group', 'billing', '--consumer-property', 'client.id=billing-1'], { stdio: 'ignore' })
  await page.getByRole('link', { name: 'Connections' }).click()
  await page.getByRole('cell', { name: 'billing-1' }).first().waitFor()
  await screenshot('connections')
  consumer.kill()
  await page.getByRole('link', { name: 'Users' }).click()
  await submitForm('Create user or change password', { Name: evil, Password: 'tea' }, 'Save')
  await page.getByRole('cell', { name: 'SCRAM-SHA-256, SCRAM-SHA-512' }).waitFor()
  assert.equal(await page.getByLabel('Password').inputValue(), '', 'the password field was not cleared')
  await page.getByRole('button', { name: 'Delete ' }).press('Enter')
  await page.getByRole('button', { name: 'Confirm deleting ' }).press('Enter')
  await page.getByText('No SCRAM users').waitFor()
  await page.locator('details[open]').getByLabel('Name').fill('alice')
  await page.getByLabel('Password').fill('secret')
  await page.getByRole('button', { name: 'Save' }).click()
  await page.getByRole('cell', { name: 'alice', exact: true }).waitFor()
  await screenshot('users')
  await page.getByRole('link', { name: 'ACLs' }).click()
  await submitForm('Create ACL', { Principal: 'User:alice', 'Resource type': 'group', 'Resource name': 'billing' }, 'Create')
  await page.getByRole('cell', { name: 'group billing', exact: true }).waitFor()
  await screenshot('acls')
  await page.getByRole('link', { name: 'Quotas' }).click()
  await submitForm('Set quota', { User: 'alice', 'Client ID': '*', Value: '1000000' }, 'Set')
  await page.getByRole('cell', { name: 'user alice, default client ID', exact: true }).waitFor()
  await screenshot('quotas')

  await page.getByRole('link', { name: 'Log in' }).click()
  await page.getByRole('heading', { name: 'Log in' }).waitFor() // The previous page also has a User field.
  await page.getByLabel('User').fill('alice')
  await page.getByLabel('Password').fill('wrong')
  await screenshot('login')
  await page.getByRole('button', { name: 'Log in' }).click()
  await page.getByText('invalid username or password').waitFor()
  await page.getByLabel('Password').fill('secret')
  await page.getByLabel('Password').press('Enter')
  await page.getByRole('button', { name: 'Log out' }).waitFor()
  assert.ok(!await page.evaluate(() => document.cookie + JSON.stringify(localStorage) + document.documentElement.outerHTML).then(all => /secret|minikafka\d/.test(all)), 'the password or session cookie is exposed to scripts')
  await page.getByRole('link', { name: 'Topics', exact: true }).click()
  await page.getByText('No topics yet').waitFor()
  await page.getByRole('link', { name: 'Users' }).click()
  await page.getByText('CLUSTER_AUTHORIZATION_FAILED').waitFor()
  await page.getByRole('button', { name: 'Log out' }).click()
  await page.getByRole('cell', { name: 'alice', exact: true }).waitFor()
  problems.splice(0, problems.length, ...problems.filter(p => !/40[13]/.test(p))) // Chromium logs the expected 401 and 403 responses.

  await page.emulateMedia({ colorScheme: 'dark' })
  await page.setViewportSize({ width: 380, height: 800 })
  for (const [name, path] of [['overview', ''], ['messages', 'topics/orders/messages'],
    ['connections', 'connections'], ['acls', 'acls'], ['quotas', 'quotas']]) {
    await page.goto(`${baseUrl}/#/${path}`)
    await page.locator('tbody tr').first().waitFor()
    const wide = await page.evaluate(() => document.documentElement.scrollWidth - innerWidth)
    assert.ok(wide <= 0, `${name} is ${wide} pixels wider than a narrow screen`)
    await screenshot(name + '-dark-narrow')
  }
  assert.deepEqual(problems, [])
  console.log('console: passed')
} finally {
  for (const contender of contenders) contender.kill('SIGKILL')
  await browser?.close()
  broker.kill()
  await new Promise(r => broker.exitCode === null ? broker.once('exit', r) : r())
  rmSync(tempDir, { recursive: true })
}
