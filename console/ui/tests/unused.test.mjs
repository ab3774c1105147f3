// The lists show what nobody uses, and delete it by a pattern.
import assert from 'node:assert/strict'

/** @param {import('./harness.mjs').Harness} t */
export default async function (t) {
  const { page } = t
  const dialog = page.getByRole('dialog')
  const names = async label => (await t.column(page, label, 0)).map(name => name.trim())
  const topics = ['emptied', 'live', 'new', 'old'].map(name => `unused-${name}`)
  await t.cli('topic', 'create', ...topics, '--partitions', '1', '-c', 'retention.ms=-1')
  const old = JSON.stringify({ value: 'v', timestamp: Date.now() - 40 * 86_400_000 })
  await t.cli('produce', 'unused-old', '--json', old)
  await t.cli('produce', 'unused-live', 'v')
  await t.cli('produce', 'unused-emptied', 'v')
  await t.cli('topic', 'purge', 'unused-emptied')
  await t.cli('group', 'reset', 'unused-g', '--create', '--topic', 'unused-old', '--to', 'earliest')

  await t.open(page, 'topics?filter=unused')
  for (const name of [
    /^unused-old .* 40 d ago unused-g \(no members\)/,
    /^unused-new .* never none/,
    /^unused-emptied .* unknown none/,
  ])
    await page.getByRole('row', { name }).waitFor()
  await t.fill(page, { 'Idle for': '30d' })
  await t.eventually(async () => assert.deepEqual(await names('Topics'), topics.slice(2)))
  await t.checkViews(page, 'topics-idle')

  await t.open(page, 'groups?filter=unused')
  assert.equal(await t.act(page, 'Delete by pattern', { Pattern: 'unused-.*' }), 'Deleted 1 group.')
  await page.getByText('No results for “unused”.').waitFor()

  await t.open(page, 'topics?filter=unused')
  await t.openDialog(page, 'Delete by pattern', { Pattern: 'unused-[no].*|__consumer.*' })
  await t.press(dialog, 'Preview')
  await dialog.getByText('Skipped __consumer_offsets').waitFor()
  await dialog.locator('.effects').getByText('unused-old deletes up to 1 record').waitFor()
  await t.check(page, 'topics-delete-pattern')
  // A topic that the preview has not shown must survive.
  await t.cli('topic', 'create', 'unused-other')
  await t.cluster.awaitMetadata()
  assert.match(await t.submit(page), /now matches other topics/)
  await t.fill(dialog, { Pattern: 'unused-.*' })
  assert.equal(await t.submit(page), '')
  await page.getByText('Deleted 5 topics.').waitFor()
  assert.doesNotMatch(await t.tool('kafka-topics', ['--list']), /unused/)
}
