// An action applies to the thing that the user saw, or says that it has changed.
import assert from 'node:assert/strict'
import { connectClient } from './wire.mjs'

/** @param {import('./harness.mjs').Harness} t */
export default async function (t) {
  const cluster = await t.startCluster({ nodes: 1, secure: false })
  const { cli, json } = cluster
  const page = await t.newPage(cluster),
    dialog = page.getByRole('dialog')
  /** @type {(path: string) => Promise<unknown>} */
  const awaitPoll = path =>
    Promise.all([
      page.waitForResponse(r => new URL(r.url()).pathname === `/api/v1/${path}`),
      page.evaluate(() => dispatchEvent(new Event('refresh'))),
    ])

  await cli('topic', 'create', 'orders', '--partitions', '1')
  await cli('produce', 'orders', 'first')
  for (const action of ['Edit and send again', 'Manage > Delete topic', 'Produce']) {
    await t.open(page, 'groups')
    await t.open(page, 'topics/orders')
    await t.press(page, 'Partition 0, offset 0')
    await t.openDialog(page, action)
    await cli('topic', 'delete', 'orders')
    await cli('topic', 'create', 'orders', '--partitions', '1')
    await cli('produce', 'orders', 'other')
    await awaitPoll('topics/orders')
    assert.match(await t.submit(page), /topic orders was deleted and created again/, action)
    await t.check(page, `stale-${action.split(' ')[0].toLowerCase()}`)
    await t.closeDialog(page)
    assert.deepEqual(await cluster.values('orders'), ['other'])
  }

  const client = await connectClient(cluster.bootstrap)
  const producer = await client.initTransactions('checkout')
  await producer.begin('orders')
  await t.open(page, 'transactions')
  await t.openDialog(page, 'Abort the transaction of checkout')
  await dialog.getByText('discards its records in orders').waitFor()
  await producer.commit()
  await awaitPoll('transactions') // The row loses its button, but the dialog must stay.
  await producer.begin('orders')
  await awaitPoll('transactions')
  assert.match(await t.submit(page), /that transaction has ended/)
  await t.check(page, 'stale-abort')
  await t.closeDialog(page)
  await producer.commit() // This fails if the producer was fenced.

  const committed = async () => (await json('group', 'show', 'rollup')).offsets[0].committed
  await client.commit('rollup', 'orders', 1)
  await t.open(page, 'groups/rollup')
  await t.openDialog(page, 'Reset offsets')
  assert.match(await t.submit(page), /assigns orders-0 itself/)
  await t.check(page, 'stale-reset')
  await t.closeDialog(page)
  await assert.rejects(cli('group', 'reset', 'rollup', '--to', 'earliest'), /stop it first/)
  assert.equal(await committed(), 1)
  client.close()
  await t.eventually(() => cli('group', 'reset', 'rollup', '--to', 'earliest', '--dry-run'))
  await t.openDialog(page, 'Reset offsets')
  await t.press(dialog, 'Preview')
  await dialog.getByRole('row', { name: 'orders 0 1 0 replay 1' }).waitFor()
  await cli('group', 'reset', 'rollup', '--to', 'latest')
  assert.match(await t.submit(page), /offsets have changed/)
  await t.closeDialog(page)
  await t.act(page, 'Reset offsets')
  assert.equal(await committed(), 0)

  await t.open(page, 'users')
  await t.act(page, 'Create user', { Name: 'bob', Password: 'secret' })
  await t.rejected(page, /already exists/, 'Create user', { Name: 'bob', Password: 'other' })
  await t.openDialog(page, 'Change password of bob', { Password: 'other' })
  await cli('user', 'delete', 'bob')
  await awaitPoll('users')
  assert.match(await t.submit(page), /has been deleted/)
  assert.deepEqual(await json('user', 'list'), [])
  await page.close()
  await cluster.stop()
}
