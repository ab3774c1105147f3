import assert from 'node:assert/strict'

export default async function (t) {
  const { page } = t
  const letter = {
    key: 'ride-4',
    value: { fare: 12 },
    headers: [
      { name: 'kafka_dlt-exception-message', value: 'gateway timeout' },
      { name: 'kafka_dlt-original-offset', value: 128, valueFormat: 'INT64' },
      { name: 'retry_topic-backoff-timestamp', value: 1700000000000, valueFormat: 'INT48' },
      { name: 'signature', value: { base64: '/wE=' } },
    ],
  }
  await t.cli('topic', 'create', 'rides-failed')
  await t.cli('produce', 'rides-failed', '--json', JSON.stringify(letter))

  await t.open(page, 'topics/rides-failed/messages')
  await t.press(page, /^Partition \d, offset/)
  await page.getByText('kafka_dlt-original-offset').waitFor()
  await t.check(page, 'headers')
  assert.deepEqual(
    await page.locator('dl', { hasText: 'signature' }).locator('dd').allInnerTexts(),
    ['gateway timeout', '128', '1700000000000', 'ff 01'],
  )
}
