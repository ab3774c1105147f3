// The record table agrees with filters, counts and CSV, and keeps up with its topic.
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { narrow } from './harness.mjs'

/** @typedef {import('./harness.mjs').Harness} Harness */

const searchField = 'Search keys, values and headers'

/** @type {Record<string, (t: Harness) => Promise<void>>} */
const cases = {
  async columns(t) {
    const { page, dialog } = t
    const ids = ['9007199254740993', '18446744073709551615']
    const value = (status, name, id) =>
      `{"http.status":${status},"name":"${name}","tags":["${name}1","x"],"pad":"${'x'.repeat(5000)}","id":${id}}`
    await t.create('logs', [{ value: value(200, 'a', ids[0]) }, { value: value(404, 'b', ids[1]) }])
    await t.open(page, 'topics/logs?from=oldest')
    await t.press(page, 'Columns')
    await page.getByRole('checkbox', { name: /^"?http\.status"?$/ }).check()
    const [ticked] = await page.locator('.field-column').allTextContents()
    for (const typed of ['tags[0]', 'tags[*]', '$.name, id']) await t.enter('Other field', typed)
    await t.expectCells(5, 9, [
      ['200', 'a1', '["a1","x"]', 'a', ids[0]],
      ['404', 'b1', '["b1","x"]', 'b', ids[1]],
    ])
    assert.equal(await page.getByLabel('$.name, id').count(), 0)
    await t.checkViews(page, 'recordtable-columns')

    await t.openDialog(page, 'Export', { Format: 'csv' })
    const file = page.waitForEvent('download')
    await t.press(dialog, 'Download', 'link')
    const [, ...lines] = readFileSync(await (await file).path(), 'utf8').split('\n')
    assert.deepEqual(lines, [
      `,200,a1,"[""a1"",""x""]",a,${ids[0]}`,
      `,404,b1,"[""b1"",""x""]",b,${ids[1]}`,
      '',
    ])
    await t.closeDialog(page)
    await t.press(await t.openDialog(page, 'Count', { 'Count by': ticked }), 'Count')
    await dialog.getByRole('row', { name: '404 1', exact: true }).waitFor()
    await t.closeDialog(page)
    await t.press(page, 'Filters')
    await t.enter('JSON field', `${ticked}=404`)
    await t.expectCells(5, 5, [['404']])

    await t.enter('Other field', 'tags[')
    await page.getByRole('alert').getByText('invalid column "tags["').waitFor()
    await t.expectCells(5, 5, [['404']])
    await t.fill(page, { 'tags[': false })
    await page.getByRole('alert').waitFor({ state: 'detached' })
  },

  async unknownFields(t) {
    const { page } = t
    await t.create('words', [{ value: 'tea' }])
    await t.open(page, 'topics/words')
    await t.press(page, 'Columns')
    await page.getByText('The shown values have no JSON fields.').waitFor()

    await t.register('word', 'message Word { string text = 1; }')
    await t.act(page, 'Protobuf', { 'Value schema': 'subject:word' }, 'Apply')
    await page.getByText('The fields are unknown: ').waitFor()
    await t.enter('Other field', 'text')
    await t.expectCells(5, 5, [['?']])
  },

  async alternativesAndBinaryNumbers(t) {
    const { page, dialog } = t
    await t.create(
      'states',
      ['lost', 'sent', 'booked'].map(state => ({ value: JSON.stringify({ state }) })),
    )
    await t.open(page, 'topics/states?from=oldest&columns=state')
    await t.press(page, 'Filters')
    await t.enter('JSON field', 'state=lost|booked')
    await t.expectCells(5, 5, [['lost'], ['booked']])

    // These are counts of Kafka Streams: 7 and 2^53 + 2.
    const counts = ['0000000000000007', '0020000000000002']
    await t.create(
      'counts',
      counts.map(hex => ({
        key: 'k',
        value: { base64: Buffer.from(hex, 'hex').toString('base64') },
      })),
    )
    await t.open(page, 'topics/counts?from=oldest')
    await t.press(page, 'Columns')
    await t.enter('Other field', '@value:int64')
    await t.expectCells(5, 5, [['7'], ['9007199254740994']])
    const fields = { 'Count by': '@key', Sum: '@value:int64' }
    await t.press(await t.openDialog(page, 'Count', fields), 'Count')
    await dialog.getByRole('row', { name: 'k 2 9007199254741001', exact: true }).waitFor()
  },

  async generateProtobuf(t) {
    const { page, dialog } = t
    await t.register('parcel', 'message Parcel { int32 total = 1; }')
    await t.register('label', 'message Label { string code = 1; }')
    await t.create('parcels', [])
    await t.open(page, 'topics/parcels')
    const schemas = { 'Value schema': 'subject:parcel', 'Key schema': 'subject:label' }
    await t.act(page, 'Protobuf', schemas, 'Apply')
    await t.press(await t.openDialog(page, 'Generate', { Records: '3' }), 'Preview')
    await dialog.getByText('as Protobuf without a schema ID').waitFor()
    assert.equal(await t.submit(page, 'Generate'), '')
    await page.getByText('3 shown').waitFor()
    for (const [key, value] of await t.readCells(4, 5))
      assert.match(key + value, /^\{"code":".*"\}\{"total":\d+\}$/)
    assert.match(await t.cluster.cli('consume', 'parcels', '-f', '%k'), /^\n/)
  },

  async secondMessage(t) {
    const { page, dialog } = t
    const subject = 'shipments-value'
    await t.register(
      subject,
      'message Header { bool urgent = 1; } message Address { string city = 1; } ' +
        'message Shipment { int32 total = 1; }',
    )
    const record = (message, value) => ({ value, valueSchema: { subject, message } })
    const expectFields = want =>
      t.eventually(async () => {
        const values = await t.readCells(5, 5)
        assert.deepEqual(
          values.map(([value]) => Object.keys(JSON.parse(value)).join()),
          want,
        )
      })
    await t.create('shipments', [record('Shipment', { total: 1 })])
    await t.open(page, 'topics/shipments?from=oldest')
    const generate = async () => {
      assert.match(await t.submit(page), /consumers would get made-up records/)
      await t.fill(dialog, { 'Let consumers receive this': true })
      assert.equal(await t.submit(page, 'Generate'), '')
    }
    await t.openDialog(page, 'Generate', { Records: '1' })
    await generate()
    await expectFields(['total', 'total'])
    await t.openDialog(page, 'Produce')
    assert.match(await t.read(dialog, 'Value'), /"total"/)
    await t.fill(dialog, { Value: '{"total":2}' })
    assert.equal(await t.submit(page), '')

    // With two messages in the topic, of which neither is the schema's first, only the user knows.
    await t.produce('shipments', [record('Address', { city: 'Oslo' })])
    await t.openDialog(page, 'Generate', { Records: '1' })
    assert.match(await t.submit(page), /select one of Address, Shipment/)
    await t.checkViews(page, 'recordtable-messages')
    await t.fill(dialog, { 'Value message': 'Shipment' })
    await generate()
    await expectFields(['total', 'total', 'total', 'city', 'total'])
  },

  async countDuringScan(t) {
    const { page, dialog } = t
    await t.create('stock', [{ key: 'tea', value: '{"unit":"kg"}' }])
    // The table's scan starts once the dialog is ready, and each fetch takes longer than a retry.
    const { promise: isReady, resolve } = Promise.withResolvers()
    await page.route('**/query?*', route => isReady.then(() => route.continue()))
    await t.open(page, 'topics/stock?from=latest')
    await t.openDialog(page, 'Count', { 'Count by': 'unit' })
    const fault = await t.post('/faults', { api: 'Fetch', topic: 'stock', delayMs: 3000 })
    resolve()
    await t.press(dialog, 'Count')
    await dialog.getByRole('row', { name: 'kg 1', exact: true }).waitFor()
    await page.request.delete(`${t.cluster.url()}/faults/${fault.id}`)
    await t.closeDialog(page)
    await t.expectCells(4, 4, [['tea']])
  },

  async firstRecords(t) {
    for (const [topic, query] of [
      ['fresh', ''],
      ['searched', '?q=first'],
      ['table', '?from=latest'],
    ]) {
      await t.create(topic, [])
      await t.open(t.page, `topics/${topic}${query}`)
      await t.page.getByText('This topic has no records.').waitFor()
      await t.produce(topic, [{ key: 'k', value: 'first' }])
      await t.poll()
      await t.expectCells(5, 5, [['first']])
    }
  },

  async pausedSearch(t) {
    const { page } = t
    const produce = (...items) =>
      t.produce(
        'events',
        items.map(item => ({ value: `{"item":"${item}"}` })),
      )
    const expectItems = (...items) =>
      t.expectCells(
        5,
        5,
        items.map(item => [item]),
      )
    await t.create('events', [{ value: '{"item":"tea 0"}' }])
    await t.open(page, 'topics/events?from=live&columns=item')
    await page.getByText('New records appear here').waitFor()
    await produce('tea 1', 'milk 2')
    await expectItems('milk 2', 'tea 1')
    await t.press(page, 'Pause')
    await produce('tea 3', 'milk 4')

    await t.enter(searchField, 'tea')
    await expectItems('tea 3', 'tea 1')
    await page.getByText('Resume continues at this position').waitFor()
    await t.check(page, 'recordtable-paused-search')
    await t.press(page, 'Clear')
    await page.getByText('Resume continues at this position').waitFor()
    await expectItems('milk 2', 'tea 1')
    await t.press(page, 'Resume')
    await expectItems('milk 4', 'tea 3', 'milk 2', 'tea 1')

    await t.enter(searchField, 'milk')
    await produce('milk 5')
    await expectItems('milk 5', 'milk 4', 'milk 2')
  },

  async escapedText(t) {
    const { page } = t
    const value = String.raw`{"a": "Gr\u00f6\u00dfe \ud83d\ude00", "b": "\\u00f6 \u202e\u0022", "c": "1\/2"}`
    const readable = String.raw`{"a": "Größe 😀", "b": "\\u00f6 \u202e\u0022", "c": "1/2"}`
    const nested = String.raw`{"inner": "{\"a\": \"Gr\\u00f6\\u00dfe\"}"}`
    await t.create('python', [{ value }, { value: nested }])
    const marks = () => page.locator('mark').allTextContents()
    await t.open(page, 'topics/python?from=oldest&q=größe')
    await t.expectCells(5, 5, [[readable], [nested]])
    await t.press(page, 'Partition 0, offset 0')
    await page.getByRole('group', { name: 'Value' }).getByText('"Größe 😀"').waitFor()
    assert.deepEqual(await marks(), ['Größe', 'Größe', String.raw`Gr\\u00f6\\u00dfe`])
    await t.check(page, 'recordtable-escapes')

    await t.fill(page, { 'Show as': 'text' })
    await t.expectCells(5, 5, [[value], [nested]])
    assert.equal((await marks())[0], String.raw`Gr\u00f6\u00dfe`)
    await t.enter(searchField, '1/2')
    await t.eventually(async () => assert.deepEqual(await marks(), [String.raw`1\/2`]))
  },

  async phone(t) {
    const { page } = t
    await t.create('prices', [{ key: 'customer-42', value: '{"price":3,"currency":"EUR"}' }])
    await page.setViewportSize(narrow)
    for (const [from, heading] of [
      ['latest', 'Key'],
      ['time', 'Timestamp'],
      ['newest', 'Offset'],
    ]) {
      await t.open(page, `topics/prices?from=${from}`)
      await t.eventually(async () => {
        const headings = await page.locator('.messages').getByRole('columnheader').allTextContents()
        assert.deepEqual(headings, ['Partition', heading, 'Value'])
      })
      assert.equal(
        await page.getByRole('cell', { name: 'customer-42' }).count(),
        +(from === 'latest'),
      )
      await t.check(page, `recordtable-phone-${from}`, { fullPage: true })
    }
  },

  async abortedInTail(t) {
    const { page } = t
    await t.create('payments', [])
    await t.open(page, 'topics/payments?from=live')
    await page.getByText('New records appear here').waitFor()
    // The length of a value tells its producer.
    const statesOf = async size =>
      new Set(
        (await t.readCells(5, 5))
          .map(([text]) => text.split(' '))
          .filter(([, value]) => value.length === size)
          .map(([state]) => state),
      )
    const expectState = (size, state) =>
      t.eventually(async () => assert.deepEqual(await statesOf(size), new Set([state])))
    for (const size of [10, 20]) {
      const producer = t.cluster.spawnTool('kafka-producer-perf-test', [
        ...['--topic', 'payments', '--num-records', '100000', '--record-size', String(size)],
        ...['--throughput', '5', '--transactional-id', `writer-${size}`],
        ...['--transaction-duration-ms', '600000'],
        ...['--command-property', 'transaction.timeout.ms=600000'],
      ])
      await expectState(size, 'open')
      producer.kill('SIGKILL')
    }
    const abort = size =>
      t.post('/api/v1/transactions/abort', { transactionalId: `writer-${size}` })

    // The earlier transaction holds the last stable offset back.
    await abort(20)
    await expectState(20, 'aborted')
    await expectState(10, 'open')
    await page.getByRole('cell', { name: 'Transaction marker: abort', exact: true }).waitFor()

    // A tail with a filter receives no markers.
    await t.open(page, 'topics/payments?from=live&since=2000-01-01T00:00:00Z')
    await page.getByText('Transaction marker').waitFor({ state: 'detached' })
    await expectState(10, 'open')
    await abort(10)
    await expectState(10, 'aborted')
  },
}

/** @type {(t: Harness, cluster: object, page: object) => Harness} */
function withHelpers(t, cluster, page) {
  const post = async (path, data) => {
    const response = await page.request.post(cluster.url() + path, { data })
    assert.ok(response.ok(), await response.text())
    return response.json()
  }
  const produce = (topic, records) => post(`/api/v1/topics/${topic}/messages`, records)
  // readCells returns the text of the columns from first to last, which count from 1.
  const readCells = (first, last) =>
    page
      .locator('.record')
      .evaluateAll(
        (rows, [first, last]) =>
          rows.map(row => [...row.cells].slice(first - 1, last).map(cell => cell.textContent)),
        [first, last],
      )
  return {
    ...t,
    cluster,
    page,
    dialog: page.getByRole('dialog'),
    post,
    produce,
    readCells,
    async create(name, records) {
      await post('/api/v1/topics', { name, partitions: 1 })
      if (records.length) await produce(name, records)
    },
    register: (subject, messages) =>
      post(`/api/v1/schemas/${subject}/versions`, {
        type: 'protobuf',
        schema: `syntax = "proto3"; ${messages}`,
      }),
    // poll saves the wait for the page's next request of the topic.
    poll: () => page.evaluate(() => dispatchEvent(new Event('refresh'))),
    async enter(label, text) {
      await t.fill(page, { [label]: text })
      await page.keyboard.press('Enter')
    },
    expectCells: (first, last, want) =>
      t.eventually(async () => assert.deepEqual(await readCells(first, last), want)),
  }
}

/** @param {Harness} t */
export default async function (t) {
  const properties = { 'minikafka.http.test.api.enable': true }
  const cluster = await t.startCluster({ nodes: 1, secure: false, properties })
  const failures = []
  for (const [name, run] of Object.entries(cases)) {
    const page = await t.newPage(cluster)
    await run(withHelpers(t, cluster, page)).catch(async e => {
      const shown = await page.locator('body').innerText()
      failures.push(`${name}: ${e.stack}\n${shown.replace(/\s+/g, ' ').slice(0, 1500)}`)
    })
    await page.close()
  }
  await cluster.stop()
  assert.ok(!failures.length, failures.join('\n\n'))
}
