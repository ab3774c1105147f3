import assert from 'node:assert/strict'

// This test stops and restarts nodes of the shared cluster. Node 1 serves the console.
export default async function (t) {
  const { page, viewer, cluster } = t
  const partition = async () => (await t.json('topic', 'show', 'fragile')).partitions[0]
  await t.tool('kafka-topics', ['--create', '--topic', 'fragile', '--replica-assignment', '2:3', '--config', 'min.insync.replicas=1'])
  await cluster.stopNode(3)
  await t.eventually(async () => assert.deepEqual((await partition()).isr, [2]))
  await t.open(page, 'brokers')
  await page.getByRole('row', { name: /^Broker 3 down/ }).waitFor()
  await t.check(page, 'brokers-one-down')

  await cluster.stopNode(2)
  await cluster.startNode(3)
  await t.eventually(async () => assert.equal((await partition()).leader, -1))
  for (const p of [page, viewer]) await t.open(p, 'topics/fragile')
  await page.getByText('fragile-0 has no leader').waitFor()
  await t.rejected(page, /has no leader/, 'Produce')
  await t.denied(viewer, 'Unclean election')
  assert.equal((await partition()).leader, -1)
  await t.act(page, 'Unclean election')
  await t.eventually(async () => assert.equal((await partition()).leader, 3))

  await cluster.startNode(2)
  await t.eventually(async () => assert.equal((await t.json('cluster', 'health')).status, 'healthy'))
}
