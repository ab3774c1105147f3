// End-to-end tests of the console in Chromium, against a three-node cluster.
// Usage: node browser.mjs [--screenshots DIR] [NAME...], where NAME selects tests/NAME.test.mjs.
// Needs bin/minikafka (make build) and chromium.
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { withHarness } from './tests/harness.mjs'

const { values, positionals } = parseArgs({
  options: { screenshots: { type: 'string' } },
  allowPositionals: true,
})
const names = positionals.length
  ? positionals
  : readdirSync(join(import.meta.dirname, 'tests'))
      .filter(file => file.endsWith('.test.mjs'))
      .map(file => file.replace('.test.mjs', ''))
      .sort((a, b) => (a === 'outage') - (b === 'outage') || a.localeCompare(b)) // outage stops the cluster.

await withHarness({ screenshotDir: values.screenshots }, async t => {
  for (const name of names) {
    const start = performance.now()
    const passed = await t.run(name, (await import(`./tests/${name}.test.mjs`)).default)
    console.log(
      `${passed ? 'ok  ' : 'FAIL'} ${name} ${((performance.now() - start) / 1000).toFixed(1)} s`,
    )
  }
})
console.log('console: passed')
