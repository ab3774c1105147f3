// Tests bin/site in Chromium. `make compat NAME=site` builds the site and puts the console's playwright-core in NODE_PATH.
const assert = require('node:assert/strict')
const { readdirSync, readFileSync } = require('node:fs')
const { join } = require('node:path')
const { after, before, test } = require('node:test')
const { chromium } = require('playwright-core')

const site = join(__dirname, '../../bin/site')
// GitHub Pages serves a project's site below a path.
const base = 'https://site.test/project/'
const problems = []
let browser, page

before(async () => {
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium',
    args: ['--no-sandbox'],
  })
  const context = await browser.newContext({ permissions: ['clipboard-read', 'clipboard-write'] })
  await context.route('**', async route => {
    const url = route.request().url()
    try {
      assert.ok(url.startsWith(base), 'not on the site')
      await route.fulfill({ path: join(site, url.slice(base.length).replace(/\?.*/, '')) })
    } catch (error) {
      problems.push(`${url}: ${error.message}`)
      await route.abort()
    }
  })
  page = await context.newPage()
  page.setDefaultTimeout(60_000)
  page.on('pageerror', error => problems.push(error.message))
})

after(() => browser?.close())

test('search has the right page among its first three results', async () => {
  await page.goto(`${base}index.html`)
  await page.locator('.md-search__button').click()
  const results = page.getByRole('option')
  for (const [query, expected] of [
    ['compose healthcheck', 'guides/docker.html'],
    ['create topics compose', 'guides/docker.html'],
    ['No space left on device', 'getting-started/troubleshooting.html'],
    ['Failed to resolve Name or service not known', 'getting-started/troubleshooting.html'],
    ['RecordTooLargeException', 'getting-started/troubleshooting.html'],
    ['how do I delete all messages in a topic', 'guides/recipes.html'],
    ['rewind consumer group', 'guides/recipes.html'],
    ['too many open files', 'getting-started/troubleshooting.html#too-many-open-files'],
    ['stop the broker', 'getting-started/quickstart.html#stop-the-broker'],
    ['difference between topic and partition', 'learn/en/04-partitions.html'],
    ['do I need zookeeper', 'getting-started/install.html#do-i-need-zookeeper-or-java'],
    ['backup', 'operations/backup.html'],
    ['upgrading without downtime', 'operations/balancing.html'],
    ['WSL2', 'guides/docker.html'],
    ['persist data', 'guides/docker.html'],
    ['Kafka Connect', 'guides/streams-groups.html'],
    ['Quarkus Dev Services', 'guides/ci.html#quarkus-dev-services'],
    ['dotnet', 'guides/test-fixtures.html'],
    ['testcont', 'guides/ci.html'],
    ['log.cleaner.backoff.ms', 'reference/configs.html'],
    ['消息积压怎么办', 'getting-started/zh/troubleshooting.html'],
    ['账单', 'learn/zh/01-log.html'], // The page has this word only inside sentences.
  ]) {
    await page.getByRole('combobox').fill('')
    await results.first().waitFor({ state: 'detached' })
    await page.getByRole('combobox').fill(query)
    await results.locator('mark').first().waitFor()
    const links = await results.evaluateAll(options => options.slice(0, 3).map(option => option.href))
    assert.ok(links.some(link => link.startsWith(base + expected)), `${query}: ${links.join(' ')}`)
    assert.ok(!links[0].includes('/course/'), `${query}: ${links[0]}`)
    assert.equal(links[0].includes('/zh/'), expected.includes('/zh/'), `${query}: ${links[0]}`)
  }
})

test('search omits the internals', () => {
  const { items } = JSON.parse(readFileSync(join(site, 'search.json')))
  assert.deepEqual(items.map(item => item.location).filter(path => /^(adr|internals|repository)\//.test(path)), [])
})

test('a tab shows its content', async () => {
  const hasTabs = path => path.endsWith('.html') && readFileSync(join(site, path), 'utf8').includes('class="tabbed-set')
  const path = readdirSync(site, { recursive: true }).sort().find(hasTabs)
  assert.ok(path, 'no page has tabs')
  await page.goto(base + path)
  const tabs = page.locator('.tabbed-set').first()
  const blocks = tabs.locator('.tabbed-block')
  await blocks.nth(0).waitFor()
  await tabs.locator('.tabbed-labels label').nth(1).click()
  await blocks.nth(1).waitFor()
  await blocks.nth(0).waitFor({ state: 'hidden' })
})

test('a button copies the code', async () => {
  await page.goto(`${base}index.html`)
  const block = page.locator('.highlight').first()
  await block.getByTitle('Copy to clipboard').click()
  const copied = await page.evaluate(() => navigator.clipboard.readText())
  assert.equal(copied.trim(), (await block.locator('code').innerText()).trim())
})

test('a button copies only the commands of a shell session', async () => {
  await page.goto(`${base}guides/recipes.html`)
  const block = page.locator('.highlight[data-copy]').first()
  await block.getByTitle('Copy to clipboard').click()
  const lines = (await block.locator('code').innerText()).trim().split('\n')
  const commands = lines.filter(line => line.startsWith('$ ')).map(line => line.slice(2))
  assert.ok(commands.length < lines.length, 'the block has no output')
  assert.equal((await page.evaluate(() => navigator.clipboard.readText())).trim(), commands.join('\n'))
})

test('the pages load only files of the site, without errors', () => assert.deepEqual(problems, []))
