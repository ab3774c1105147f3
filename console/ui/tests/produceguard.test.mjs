// Producing asks before it replaces values or commits an aborted record, and obeys a schema's rules.
import assert from 'node:assert/strict'

/** @param {import('./harness.mjs').Harness} t */
export default async function (t) {
  const cluster = await t.startCluster({ nodes: 1, secure: false })
  const { cli } = cluster
  const page = await t.newPage(cluster),
    dialog = page.getByRole('dialog')

  await cli('topic', 'create', 'prices', '-c', 'cleanup.policy=compact')
  await cli('produce', 'prices', '-K', ':', '1:real', '2:real')
  await t.open(page, 'topics/prices')
  await t.openDialog(page, 'Generate', { Records: '3', 'Key field': 'id' })
  assert.match(await t.submit(page), /replace the values of 2 keys in compacted topic prices/)
  await t.check(page, 'generate-replaces-keys')
  assert.deepEqual(await cluster.values('prices'), ['real', 'real'])
  await t.fill(dialog, { 'Allow data loss': true })
  assert.equal(await t.submit(page, 'Generate'), '')
  assert.equal((await cluster.values('prices')).length, 5)

  await cli('topic', 'create', 'payments')
  const producer = cluster.spawnTool('kafka-producer-perf-test', [
    ...['--topic', 'payments', '--num-records', '100000', '--record-size', '10'],
    ...['--throughput', '5', '--transactional-id', 'writer'],
    ...['--transaction-duration-ms', '600000'],
    ...['--command-property', 'transaction.timeout.ms=600000'],
  ])
  await t.eventually(async () =>
    assert.ok((await cluster.json('topic', 'show', 'payments')).partitions[0].highWatermark),
  )
  producer.kill('SIGKILL')
  await t.open(page, 'transactions?minAgeMs=0')
  await t.act(page, 'Abort the transaction of writer')
  await t.eventually(async () =>
    assert.ok((await cluster.json('topic', 'show', 'payments')).partitions[0].lastStableOffset),
  )
  await t.open(page, 'topics/payments?partition=0&from=offset&offset=0')
  await t.press(page, 'Partition 0, offset 0')
  await t.openDialog(page, 'Edit and send again', { Value: 'edited' })
  assert.match(await t.submit(page, 'Send'), /transaction is aborted/)
  await t.check(page, 'resend-aborted')
  assert.deepEqual(await cluster.values('payments'), [])
  await t.fill(dialog, { 'Let consumers receive this': true })
  assert.equal(await t.submit(page, 'Send'), '')
  assert.deepEqual(await cluster.values('payments'), ['edited'])

  const ruleSet = { domainRules: [{ name: 'protect', type: 'ENCRYPT', mode: 'WRITEREAD' }] }
  const schemas = { 'cards-value': { schema: '"string"', ruleSet: JSON.stringify(ruleSet) } }
  await cluster.cliWithInput(JSON.stringify({ version: 1, schemas }), 'apply', '-f', '-')
  await cli('topic', 'create', 'cards')
  await t.open(page, 'topics/cards')
  await t.openDialog(page, 'Produce', { Value: '"4111"' })
  assert.match(await t.submit(page), /rule "protect" of type "ENCRYPT"/)
  await t.check(page, 'produce-schema-rule')
  await t.closeDialog(page)
  await t.rejected(page, /rule "protect"/, 'Generate some')
  assert.deepEqual(await cluster.values('cards'), [])

  await page.close()
  await cluster.stop()
}
