import assert from 'node:assert/strict'

// The shared cluster has three brokers, and other tests' topics are on all of them.
export default async function (t) {
  const { page, viewer, cluster } = t
  const replicas = async () => (await t.json('topic', 'show', 'skewed')).partitions.map(p => p.replicas.join())
  await t.tool('kafka-topics', ['--create', '--topic', 'skewed', '--replica-assignment', '1,1,1,1', '--config', 'min.insync.replicas=1'])
  await t.cli('perf', 'produce', 'skewed', '-n', '8000', '--batch-size', '20kB')
  await t.tool('kafka-configs', ['--alter', '--entity-type', 'brokers', '--entity-default', '--add-config', 'minikafka.balance.max.disk.percent=100,minikafka.balance.min.bytes=1000000'])
  // At this rate, no move completes.
  const balancer = cluster.spawnCli('cluster', 'balance', '--topics', 'skewed', '--rate', '1kB', '--max-disk', '100', '--min-bytes', '1MB', '--watch')
  await t.eventually(async () => assert.ok((await t.json('cluster', 'balance', 'status')).runningMoves))

  await Promise.all([page, viewer].map(p => t.open(p, 'balancing')))
  assert.match((await t.column(page, 'Running moves', 0))[0], /^skewed-\d$/)
  assert.match((await t.column(page, 'Running moves', 1))[0], /^1 → [23]$/)
  assert.deepEqual(await t.column(page, 'Load per broker', 0), ['1', '2', '3'])
  await t.check(page, 'balancing')

  await t.denied(viewer, 'Pause')
  await t.act(page, 'Revert moves')
  await t.eventually(async () => assert.equal((await t.json('cluster', 'balance', 'status')).throttled, false))
  assert.deepEqual(await replicas(), ['1', '1', '1', '1'])
  balancer.kill()

  await t.fill(page, { Plan: '1' })
  await page.getByText('Broker 1 cannot be decommissioned').waitFor()
  assert.match((await t.column(page, 'Blocked partitions', 1))[0], /replication factor 3/)
  assert.match((await t.column(page, 'Load per broker', 5))[0], /^\d+ → \d+$/)
  assert.ok((await t.column(page, 'Planned moves', 0)).includes('skewed-0'))
  await t.check(page, 'balancing-decommission')
  await t.act(page, 'Resume')
  assert.equal((await t.json('cluster', 'balance', 'status')).paused, false)
  await t.cli('topic', 'delete', 'skewed', '--yes')
}
