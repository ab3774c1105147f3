import assert from 'node:assert/strict'

const base64 = bytes => (bytes === null ? null : Buffer.from(bytes).toString('base64'))

export default async function (t) {
  const { cluster } = t
  const page = await t.newPage(cluster, 'admin', {
    permissions: ['clipboard-read', 'clipboard-write'],
  })
  const dialog = page.getByRole('dialog')
  await t.cli('topic', 'create', 'drafts', 'copies', '--partitions', '2')
  const api = async (path, data) => {
    const response = await page.request.fetch(`${cluster.url()}/api/v1/topics/${path}`, {
      method: data ? 'POST' : 'GET',
      data,
    })
    assert.ok(response.ok(), await response.text())
    return response.text()
  }
  // A record is [key, value, ...[name, value]], with Buffers, strings or null.
  const normalize = ([key, value, ...headers]) => [
    base64(key),
    base64(value),
    ...headers.map(([name, value]) => [name, base64(value)]),
  ]
  // show produces a record to partition 1 and opens its details.
  const show = async ([key, value, ...headers], query = '') => {
    const bytes = b => (b === null ? null : { base64: base64(b) })
    const { offset } = JSON.parse(
      await api('drafts/messages', {
        partition: 1,
        key: bytes(key),
        value: bytes(value),
        headers: headers.map(([name, value]) => ({ name, value: bytes(value) })),
      }),
    )
    await t.open(page, `topics/drafts?partition=1&from=offset&offset=${offset}${query}`)
    await t.press(page, `Partition 1, offset ${offset}`)
  }
  // send submits the dialog and requires the copy to be want.
  const send = async (want, place = /drafts, partition 1/) => {
    assert.equal(await t.submit(page, 'Send'), '')
    const notification = await page.locator('.notifications span').textContent()
    assert.match(notification, place)
    const [, topic, partition, offset] = /to (\w+), partition (\d) at offset (\d+)/.exec(
      notification,
    )
    const r = JSON.parse(await api(`${topic}/export?partition=${partition}&from=${offset}&limit=1`))
    const bytes = text => (text === null ? null : Buffer.from(text, r.base64 ? 'base64' : 'utf8'))
    const headers = (r.headers ?? []).map(h => [h.name, bytes(h.value)])
    assert.deepEqual(normalize([bytes(r.key), bytes(r.value), ...headers]), normalize(want))
  }
  const replace = async (label, from, to) =>
    t.fill(dialog, { [label]: (await t.read(dialog, label)).replace(from, to) })
  const clipboard = async name => {
    await t.press(page, `Copy ${name}`)
    await page.getByRole('button', { name: `Copied ${name}` }).waitFor()
    return page.evaluate(() => navigator.clipboard.readText())
  }

  const binary = Buffer.from([0, 0xff, 0x0d]),
    json = '{"2":12345678901234567890,"1":1.50,"a,b":{"s":"\\u00e9","n":[null]},"qty":1}'
  const headers = [
    ['b', binary],
    ['a', null],
    ['b', ''],
    ['lines', 'x\r\ny\n'],
  ]
  await show([binary, json, ...headers])
  assert.equal(await clipboard('key'), '00 ff 0d')
  assert.equal(await clipboard('value'), json)
  assert.equal(JSON.parse(await clipboard('record')).value, base64(json))
  await t.openDialog(page, 'Edit and send again', { Topic: 'copies' })
  await replace('Value', '"qty": 1', '"qty": 2')
  await t.checkViews(page, 'resend')
  await send([binary, json.replace('"qty":1', '"qty":2'), ...headers], /copies/)
  await t.openDialog(page, 'Edit and send again', { 'Header 3 value': 'new', Key: '00 f' })
  assert.match(await t.submit(page), /^key: enter pairs/)
  await t.fill(dialog, { Key: '00 fe' })
  await send([Buffer.from([0, 0xfe]), json, ...headers.with(2, ['b', 'new'])], /drafts/)

  await t.press(page, 'Columns')
  await t.fill(page, { 'Other field': '2' })
  await page.keyboard.press('Enter')
  await t.fill(page, { '"a,b".s': true, 'Other field': '"a,b".n' })
  await page.keyboard.press('Enter')
  await page.reload()
  await t.eventually(async () =>
    assert.deepEqual(
      (await page.locator('.record').first().locator('td').allInnerTexts()).slice(4, 7),
      ['12345678901234567890', 'é', '[null]'],
    ),
  )

  await show([Buffer.from([0, 0, 0, 7]), 'a\r\nb\nc\r\nd'])
  await t.openDialog(page, 'Edit and send again', { Key: '-2' })
  await replace('Value', 'a\n', 'a\nadded\n')
  await send([Buffer.from([0xff, 0xff, 0xff, 0xfe]), 'a\r\nadded\nb\nc\r\nd'], /drafts/)

  for (const record of [
    ['', null],
    [null, '', ...Array.from({ length: 60 }, (_, i) => [`h${i}`, 'v'])],
  ]) {
    await show(record)
    await t.openDialog(page, 'Edit and send again')
    await send(record)
  }

  // Of two partitions, murmur2 maps the key "a" to 0. Only a new key is hashed.
  await show(['a', '1'])
  await t.openDialog(page, 'Edit and send again', { 'Value encoding': 'null' })
  await send(['a', null])
  await show(['other', '1'])
  await t.openDialog(page, 'Edit and send again', { Key: 'a' })
  await send(['a', '1'], /drafts, partition 0/)

  // The list truncates this value.
  const long = `{"first":1,"text":"${'x'.repeat(5000)}","last":2}`
  await show([null, long], '&columns=first,last')
  await t.eventually(async () =>
    assert.deepEqual((await page.locator('.record td').allInnerTexts()).slice(4, 6), ['1', '2']),
  )
  assert.equal(await clipboard('value'), long)
  await t.openDialog(page, 'Edit and send again', { Key: 'k' })
  await send(['k', long], /drafts/)

  // Without the editor's chunk, the fields are text areas.
  await page.route('**/editor.js', route => route.abort())
  await page.reload()
  await page.locator('.record button').first().press('Enter')
  await t.openDialog(page, 'Edit and send again')
  await replace('Value', '"last": 2', '"last": 3')
  assert.equal(await page.locator('.cm-editor').count(), 0)
  await send([null, long.replace('"last":2', '"last":3')])
  await page.close()
}
