// Measures the console's click-to-paint latency on a broker with many topics. Usage:
// node clicks.mjs [TOPICS]. Needs bin/minikafka (make build) and chromium.
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { chromium } from 'playwright-core'

const topics = Number(process.argv[2] ?? 10_000), rounds = 9
const binary = resolve(process.env.MINIKAFKA_TEST_BINARY ?? join(import.meta.dirname, '../../bin/minikafka'))
const tempDir = mkdtempSync(join(tmpdir(), 'clicks-'))
const port = 20000 + Math.floor(Math.random() * 5000), baseUrl = `http://127.0.0.1:${port + 1}`
const broker = spawn(binary, ['--data-dir', tempDir, '--listen', `127.0.0.1:${port}`, '--http', baseUrl.slice(7), '--log-level', 'warn'], { stdio: 'inherit' })

const names = Array.from({ length: topics }, (_, i) => 't-' + i)

// Each entry is a selector, the label to click, and text that appears only on the resulting page.
const clicks = [
  ['a', 'Topics', ' of ' + topics.toLocaleString('en')],
  ['button', 'Next', names.toSorted()[75]],
  ['td a', 't-', 'Log start offset'],
  ['a', 'Messages', 'No records found.'],
  ['a', 'Groups', 'No consumer groups'],
  ['a', 'Connections', 'Only connections to this broker'],
  ['a', 'Overview', 'Cluster '],
  ['td a', '1', 'Log directories'],
]

let browser
try {
  while (!await fetch(baseUrl + '/readyz').then(r => r.ok, () => false)) await new Promise(r => setTimeout(r, 50))
  const all = names.values()
  await Promise.all(Array.from({ length: 20 }, async () => {
    for (const name of all) {
      const body = JSON.stringify({ name, partitions: 1 })
      const response = await fetch(baseUrl + '/api/v1/topics', { method: 'POST', headers: { 'Content-Type': 'application/json' }, body })
      if (!response.ok) throw new Error(await response.text())
    }
  }))
  browser = await chromium.launch({ executablePath: process.env.CHROMIUM ?? '/usr/bin/chromium', args: ['--no-sandbox'] })
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } })
  await page.goto(baseUrl)
  await page.getByText('Cluster ').waitFor()
  const timings = clicks.map(() => [])
  for (let round = 0; round < rounds; round++) {
    for (const [i, click] of clicks.entries()) {
      timings[i].push(await page.evaluate(([selector, name, text]) => new Promise((done, fail) => {
        const all = [...document.querySelectorAll(selector)]
        const target = all.find(e => e.textContent === name) ?? all.find(e => e.textContent.startsWith(name))
        if (!target) return fail(new Error('element not found: ' + name))
        const start = performance.now()
        const poll = () => {
          if (document.querySelector('main').textContent.includes(text)) requestAnimationFrame(() => setTimeout(() => done(performance.now() - start)))
          else if (performance.now() - start > 10_000) fail(new Error(`${name}: no ${text}`))
          else setTimeout(poll, 1)
        }
        target.click()
        poll()
      }), click))
    }
  }
  console.log(`${topics} topics, ms from click to paint: median of ${rounds}, min, max`)
  for (const [i, [, name]] of clicks.entries()) {
    const sorted = timings[i].sort((a, b) => a - b)
    console.log(name.padEnd(12), ...[sorted[rounds >> 1], sorted[0], sorted[rounds - 1]].map(ms => ms.toFixed(0).padStart(5)))
  }
} finally {
  await browser?.close()
  broker.kill()
  await new Promise(r => broker.once('exit', r))
  rmSync(tempDir, { recursive: true, force: true })
}
