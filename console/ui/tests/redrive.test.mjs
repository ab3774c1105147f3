// Dead letters go back from a record and from a search, once, and only as the preview has shown them.
import assert from 'node:assert/strict'

/** @param {import('./harness.mjs').Harness} t */
export default async function (t) {
  const cluster = await t.startCluster({ nodes: 1, secure: false })
  const { cli } = cluster
  const page = await t.newPage(cluster),
    dialog = page.getByRole('dialog')
  const order = (id, currency) => `{"id":900719925474099${id},"currency":"${currency}"}`
  const fail = (id, error, topic = 'orders') =>
    cli(
      ...['produce', 'orders-dlt', order(id, 'XXX')],
      ...['-H', `__connect.errors.topic=${topic}`],
      ...['-H', `__connect.errors.exception.message=${error}`],
    )
  const accept = async () => {
    await t.fill(dialog, { 'Let consumers receive this': true })
    assert.equal(await t.submit(page, 'Send back'), '')
    return page.locator('.notifications span').textContent()
  }
  const received = async () => (await cli('consume', 'orders', '-f', '%s%h\\n')).trim().split('\n')

  await cli('topic', 'create', 'orders', 'orders-dlt')
  await cli('produce', 'orders', 'first')
  await cli('consume', 'orders', '--group', 'billing')
  await fail(1, 'timeout')
  await fail(3, 'timeout')
  await fail(5, 'declined')
  await fail(7, 'timeout', '<b>gone</b>')

  await t.open(page, 'topics/orders-dlt?from=oldest')
  await t.press(page, 'Partition 0, offset 0')
  await t.openDialog(page, 'Redrive record')
  assert.match(await t.submit(page), /orders gets 1 letter, .*billing/)
  assert.deepEqual(await received(), ['first'])
  assert.equal(await accept(), 'Sent 1 letter back.')

  await t.open(page, 'topics/orders-dlt?q=timeout')
  await t.rejected(page, /invalid assignment "currency"/, 'Redrive', { Repairs: 'currency' })
  await t.openDialog(page, 'Redrive', { Repairs: 'currency=EUR' })
  assert.match(await t.submit(page), /orders gets 1 letter/)
  const preview = await dialog.textContent()
  assert.ok(preview.includes(order(3, 'EUR')), preview)
  assert.match(preview, /An earlier run has sent 1 letter.*offset 3: .*<b>gone<\/b>/)
  await t.check(page, 'redrive')
  await fail(9, 'timeout') // The preview lacks it.
  assert.equal(await accept(), 'Sent 1 letter back. 1 letter could not be sent.')
  assert.deepEqual(await received(), ['first', order(1, 'XXX'), order(3, 'EUR')])

  await cli('redrive', 'orders-dlt', '--search', 'declined', '--yes')
  await t.open(page, 'topics/orders-dlt?q=declined')
  await t.openDialog(page, 'Redrive')
  await t.press(dialog, 'Preview')
  await dialog.getByText('No letters to send.').waitFor()
  assert.equal(await dialog.getByRole('button', { name: 'Send back' }).count(), 0)

  await page.close()
  await cluster.stop()
}
