import assert from 'node:assert/strict'

// A remote browser gets read-only access only to a broker that listens beyond the loopback
// interface, which a test should do only in its own network namespace. Elsewhere, this test
// rewrites the session response; a Go test checks that the API rejects every write.
async function openReadOnly(t) {
  if (process.env.CONSOLE_TEST_NETNS) {
    const cluster = await t.startCluster({
      secure: false,
      host: '0.0.0.0',
      properties: { 'minikafka.http.trusted.proxies': '127.0.0.1' },
    })
    const page = await t.newPage(cluster, undefined, {
      extraHTTPHeaders: { 'X-Forwarded-For': '203.0.113.7' },
    })
    assert.equal(
      (
        await page.request.post(`${cluster.url()}/api/v1/topics`, { data: { name: 'denied' } })
      ).status(),
      403,
    )
    assert.doesNotMatch(await cluster.tool('kafka-topics', ['--list']), /denied/)
    return { cluster, page }
  }
  const page = await t.newPage(t.cluster)
  await page.route('**/api/v1/session', route =>
    route.fulfill({
      json: {
        user: '',
        login: false,
        deniedReason: '',
        readOnlyReason: 'changes are allowed only from the broker host',
      },
    }),
  )
  return { cluster: t.cluster, page }
}

export default async function (t) {
  const { cluster, page } = await openReadOnly(t)
  await cluster.cli('topic', 'create', 'catalog')
  await cluster.tool('kafka-consumer-groups', [
    '--reset-offsets',
    '--group',
    'browsers',
    '--topic',
    'catalog',
    '--to-earliest',
    '--execute',
  ])
  for (const path of [
    'brokers',
    'brokers/1/configs',
    'topics',
    'topics/catalog/configs',
    'groups/browsers',
    'schemas',
    'users',
    'acls',
    'quotas',
    'topics/catalog',
  ]) {
    await t.open(page, path)
    await page.locator('[aria-haspopup=dialog]').first().waitFor()
    assert.deepEqual(
      await page.locator('[aria-haspopup=dialog]:not([aria-disabled])').allInnerTexts(),
      [],
      path,
    )
  }
  await t.press(page, 'Delete topic')
  await page.getByText('changes are allowed only from the broker host').waitFor()
  assert.equal(await page.getByRole('dialog').count(), 0)
  await t.check(page, 'read-only')
  await page.close()
}
