import { useCallback, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import {
  api,
  errorMessage,
  get,
  mutate,
  stream,
  useReportGaps,
  type Content,
  type Gaps,
  type Message,
  type Messages as Page,
  type Progress,
  type TopicDetail,
  type Produced,
} from './api'
import { Badge, bytes, Empty, ErrorMessage, formatCount, formatTime } from './components'
import { contentBytes, ContentView, Highlight, Preview, shownContent, type Format } from './content'
import { Action, CancelButton, Checkbox, Dialog, Input, Select, text, TextArea } from './forms'
import { queryString, useQuery } from './router'
import { DecodingNote, readSchemaChoice, SchemaChoice, useSubjects } from './schemas'
import { internalReason } from './topicactions'

const partitionOptions = (t: TopicDetail) => t.partitions.map(p => String(p.partition))

function ProduceFields({ of: t }: { of: TopicDetail }) {
  const [tombstone, setTombstone] = useState(false)
  const subjects = useSubjects(t.name)
  return (
    <>
      <div class="row">
        <Input label="Key" name="key" required={tombstone} placeholder={tombstone ? '' : 'null'} />
        <Select
          label="Partition"
          name="partition"
          options={[['', 'By key'], ...partitionOptions(t)]}
        />
      </div>
      <TextArea label="Value" name="value" rows={6} disabled={tombstone} />
      {subjects.error && <p class="notice">Failed to list the schemas: {subjects.error}</p>}
      {subjects.names.length > 0 && (
        <div class="row">
          <SchemaChoice field="key" topic={t.name} subjects={subjects.names} />
          <SchemaChoice field="value" topic={t.name} subjects={subjects.names} />
        </div>
      )}
      <Checkbox
        label="Tombstone (null value)"
        name="tombstone"
        onChange={e => setTombstone(e.currentTarget.checked)}
      />
      {subjects.loading && <input type="hidden" name="loadingSchemas" />}
      <TextArea label="Headers" name="headers" rows={2} hint="One name: value per line." />
    </>
  )
}

function parseHeaders(lines: string) {
  const headers = new Map<string, string>()
  for (const line of lines.split(/\r?\n/).filter(Boolean)) {
    const [name, value = ''] = line.split(/:\s*(.*)/s, 2)
    if (headers.has(name!)) throw new Error(`The header ${name} is listed twice.`)
    headers.set(name!, value)
  }
  return Object.fromEntries(headers)
}

export const Produce = ({ of: t }: { of: TopicDetail }) => (
  <Action
    primary
    label="Produce"
    title={`Produce to ${t.name}`}
    disabledReason={internalReason(t)}
    onSubmit={async form => {
      const [keySchema, valueSchema] = await Promise.all(
        ['key', 'value'].map(field => readSchemaChoice(form, t.name, field)),
      )
      const created = await mutate<Produced>('POST', api('topics', t.name, 'messages'), {
        partition: text(form, 'partition') ? Number(form.get('partition')) : null,
        key: form.get('key') || null,
        value: form.has('tombstone') ? null : form.get('value'),
        headers: parseHeaders(text(form, 'headers')),
        keySchema,
        valueSchema,
      })
      return `Produced to partition ${created.partition} at offset ${created.offset}.`
    }}
  >
    <ProduceFields of={t} />
  </Action>
)

const exportUrl = (topic: string, params: { [name: string]: string }) =>
  `${api('topics', topic, 'export')}?${queryString(params)}`

function Export({ topic, params }: { topic: string; params: { [name: string]: string } }) {
  const [open, setOpen] = useState(false)
  const [format, setFormat] = useState('json')
  // The parameter decode. By default, only the filters apply to decoded records.
  const [decode, setDecode] = useState('')
  return (
    <>
      <button type="button" aria-haspopup="dialog" onClick={() => setOpen(true)}>
        Export
      </button>
      {open && (
        <Dialog title="Export records" onClose={() => setOpen(false)}>
          <div class="fields">
            <p>
              Download all records that match the current partition, start offset and filters,
              oldest first. Open and aborted transactions are excluded.
            </p>
            <Select
              label="Format"
              value={format}
              onInput={e => setFormat(e.currentTarget.value)}
              options={[
                ['json', 'JSON lines'],
                ['values', 'Raw values'],
                ['keys', 'Raw keys'],
              ]}
            />
            <Checkbox
              label="Decode with schemas (the file cannot be produced again)"
              onChange={e => setDecode(e.currentTarget.checked ? 'true' : '')}
              checked={decode === 'true'}
            />
            <Checkbox
              label="Filter the raw bytes"
              onChange={e => setDecode(e.currentTarget.checked ? 'false' : '')}
              checked={decode === 'false'}
            />
            <div class="buttons">
              <CancelButton label="Close" />
              <a class="button primary" href={exportUrl(topic, { ...params, format, decode })}>
                Download
              </a>
            </div>
          </div>
        </Dialog>
      )}
    </>
  )
}

type View = { topic: string; format: Format; search: string; schemaContext: string }

function RecordDetail({ of: shown, view }: { of: Message; view: View }) {
  const { topic, format, search, schemaContext } = view
  const [m, set] = useState(shown)
  const [error, setError] = useState<string>()
  const truncated =
    m === shown &&
    [m.key, m.value]
      .map(c => c && shownContent(c, format))
      .some(c => c && c.size > contentBytes(c).length)
  const loadFullRecord = async () => {
    const query = queryString({
      partition: String(m.partition),
      from: String(m.offset),
      limit: '1',
      bytes: String(1 << 20),
      schemaContext,
    })
    try {
      const found = (await get<Page>(`${api('topics', topic, 'messages')}?${query}`)).records[0]
      if (found?.offset === m.offset) set(found)
      else setError('This record has been deleted.')
    } catch (e) {
      setError(errorMessage(e))
    }
  }
  const field = (name: string, c: Content | null) => (
    <>
      <div class="label">
        <b>{name}</b>{' '}
        {c ? (
          <>
            {bytes(c.size)}{' '}
            <a
              aria-label={`Download ${name.toLowerCase()}`}
              href={exportUrl(topic, {
                partition: String(m.partition),
                from: String(m.offset),
                to: String(m.offset + 1),
                format: `${name.toLowerCase()}s`,
                uncommitted: 'true',
              })}
            >
              Download
            </a>
            {c.decoded && <DecodingNote of={c.decoded} schemaContext={schemaContext} />}
          </>
        ) : (
          'null'
        )}
      </div>
      {c?.decoded?.error && <p class="notice">Not decoded: {c.decoded.error}</p>}
      {c && c.size > 0 && <ContentView name={name} of={c} format={format} search={search} />}
    </>
  )
  return (
    <div class="detail">
      {truncated && (
        <div>
          <button type="button" onClick={loadFullRecord}>
            Show up to 1 MiB
          </button>
        </div>
      )}
      <ErrorMessage of={error} />
      {field('Key', m.key)}
      {field('Value', m.value)}
      {m.headers.length > 0 && (
        <>
          <div class="label">
            <b>Headers</b> {m.skippedHeaders && `${m.skippedHeaders} more are not shown`}
          </div>
          <dl>
            {m.headers.map(h => (
              <>
                <dt>{h.name}</dt>
                <dd>
                  {h.value?.text && format !== 'hex' ? (
                    <Highlight text={h.value.text} search={search} />
                  ) : (
                    <Preview of={h.value} format={format} search="" />
                  )}
                </dd>
              </>
            ))}
          </dl>
        </>
      )}
      <div class="label">
        {m.timestamp}
        {m.producerId !== '-1' && ` · producer ${m.producerId}`}
      </div>
    </div>
  )
}

const transactionBadges: { [state: string]: 'bad' | 'warn' } = { aborted: 'bad', open: 'warn' }

function RecordRow({ m, view }: { m: Message; view: View }) {
  const [open, setOpen] = useState(false)
  const expandable = !m.control && !m.error
  // The button's click bubbles to the row. Selecting text in the row does not toggle it.
  const toggle = (e: MouseEvent) => {
    if (e.target instanceof HTMLButtonElement || getSelection()?.isCollapsed) setOpen(!open)
  }
  return (
    <>
      <tr
        class={
          (expandable ? 'record' : '') + (m.control || m.transaction === 'aborted' ? ' dim' : '')
        }
        onClick={expandable ? toggle : undefined}
      >
        <td class="n">
          {expandable && (
            <button
              type="button"
              class="toggle"
              aria-expanded={open}
              aria-label={`Partition ${m.partition}, offset ${m.offset}`}
            />
          )}
          {m.partition}
        </td>
        <td class="n">{m.offset}</td>
        <td class="nowrap optional" title={m.timestamp}>
          {formatTime(m.timestamp)}
        </td>
        <td class="cell optional">{expandable && <Preview of={m.key} {...view} />}</td>
        <td class={expandable ? 'cell' : m.error && 'error-text'}>
          {m.transaction && (
            <>
              <Badge kind={transactionBadges[m.transaction] ?? 'plain'}>{m.transaction}</Badge>{' '}
            </>
          )}
          {m.value?.decoded?.error && (
            <span title={m.value.decoded.error}>
              <Badge kind="warn">not decoded</Badge>{' '}
            </span>
          )}
          {m.error ??
            (m.control ? (
              `Transaction marker: ${m.control}`
            ) : m.value ? (
              <Preview of={m.value} {...view} />
            ) : (
              <Badge kind="plain">tombstone</Badge>
            ))}
        </td>
      </tr>
      {open && (
        <tr class="expanded">
          <td colSpan={5}>
            <RecordDetail of={m} view={view} />
          </td>
        </tr>
      )}
    </>
  )
}

// maxRows is the maximum number of records kept in the table.
const maxRows = 2000

type Results = {
  rows: Message[]
  next: string
  busy: boolean
  skipped: number
  progress?: Progress
  incomplete?: string[]
  error?: string
}

// useRecords reads records from an endpoint with the given query. load(cursor) appends the next page.
function useRecords(topic: string, endpoint: 'messages' | 'search' | 'tail', query: string) {
  const [results, set] = useState<Results>({ rows: [], next: '', busy: true, skipped: 0 })
  useReportGaps(results.incomplete)
  const active = useRef<AbortController | undefined>(undefined)
  const load = useCallback(
    async (cursor?: string) => {
      active.current?.abort()
      active.current = new AbortController()
      const { signal } = active.current
      const update = (change: (r: Results) => Partial<Results>) => {
        if (!signal.aborted) set(r => ({ ...r, ...change(r) }))
      }
      const append = (found: Message[]) =>
        update(r => ({ rows: [...r.rows, ...found].slice(-maxRows) }))
      const url = `${api('topics', topic, endpoint)}?${query}${cursor ? `&${queryString({ cursor })}` : ''}`
      set(r => ({ rows: cursor ? r.rows : [], next: cursor ?? '', busy: true, skipped: 0 }))
      try {
        if (endpoint === 'search') {
          await stream(url, signal, {
            records: append,
            incomplete: incomplete => update(() => ({ incomplete })),
            progress: progress => update(() => ({ progress, next: progress.next })),
          })
        } else if (endpoint === 'tail') {
          await stream(`${url}&limit=200`, signal, {
            records: found =>
              update(r => ({ rows: [...[...found].reverse(), ...r.rows].slice(0, maxRows) })),
            incomplete: incomplete => update(() => ({ incomplete })),
            skipped: s => update(r => ({ skipped: r.skipped + s.offsets })),
          })
          throw new Error('The broker closed the live tail.')
        } else {
          const page = await get<Page & Gaps>(url, signal)
          append(page.records)
          update(() => ({ next: page.next, incomplete: page.incomplete }))
        }
      } catch (e) {
        update(() => ({ error: errorMessage(e) }))
      }
      update(() => ({ busy: false }))
    },
    [topic, endpoint, query],
  )
  useLayoutEffect(() => {
    const reload = () => {
      if (endpoint !== 'tail') void load()
    }
    void load()
    addEventListener('changed', reload)
    return () => {
      removeEventListener('changed', reload)
      active.current?.abort()
    }
  }, [endpoint, load])
  return {
    ...results,
    load,
    stop: () => {
      active.current?.abort()
      set(r => ({ ...r, busy: false }))
    },
  }
}

const noFilters = { q: '', key: '', header: '', field: '', since: '', until: '' }
type Filters = typeof noFilters

// The URL holds times in UTC, so that a link means the same in every time zone.
const toLocalInput = (time: string) =>
  Number.isNaN(Date.parse(time)) ? '' : formatTime(time).replace(' ', 'T')
const fromLocalInput = (value: string) => value && new Date(value).toISOString()
const isTime = (name: string) => name === 'since' || name === 'until'

function FilterForm({
  filters,
  onChange,
}: {
  filters: Filters
  onChange: (filters: Filters) => void
}) {
  const form = useRef<HTMLFormElement>(null)
  const count = Object.entries(filters).filter(([name, value]) => value && name !== 'q').length
  const [open, setOpen] = useState(count > 0)
  // biome-ignore lint/correctness/useExhaustiveDependencies: an equal object must not discard typed text
  useEffect(() => {
    for (const [name, value] of Object.entries(filters))
      (form.current!.elements.namedItem(name) as HTMLInputElement).value = isTime(name)
        ? toLocalInput(value)
        : value
  }, [queryString(filters)])
  return (
    <form
      ref={form}
      class="filters"
      role="search"
      onSubmit={e => {
        e.preventDefault()
        const data = new FormData(e.currentTarget)
        onChange(
          Object.fromEntries(
            Object.keys(noFilters).map(name => [
              name,
              isTime(name) ? fromLocalInput(text(data, name)) : data.get(name),
            ]),
          ) as Filters,
        )
      }}
    >
      <div class="search">
        <input
          type="search"
          name="q"
          placeholder="Search keys, values and headers"
          aria-label="Search keys, values and headers"
          onInput={e => {
            if (!e.currentTarget.value) onChange({ ...filters, q: '' })
          }}
        />
        <button type="submit">Search</button>
        <button type="button" aria-expanded={open} onClick={() => setOpen(!open)}>
          Filters{count > 0 && ` (${count})`}
        </button>
        {queryString(filters) && (
          <button type="button" onClick={() => onChange(noFilters)}>
            Clear
          </button>
        )}
      </div>
      <div class="row" hidden={!open}>
        <Input label="Key equals" name="key" />
        <Input label="Header" name="header" placeholder="name or name=value" />
        <Input label="JSON field" name="field" placeholder="customer.id=42 or total>100" />
        <Input label="Since" name="since" type="datetime-local" step={1} />
        <Input label="Until" name="until" type="datetime-local" step={1} />
      </div>
    </form>
  )
}

// maxMergedPartitions is the API's limit on the partitions of one request.
const maxMergedPartitions = 100

export function Messages({ of: t }: { of: TopicDetail }) {
  const canMerge = t.partitions.length <= maxMergedPartitions
  const [query, setQuery] = useQuery({
    from: 'newest',
    offset: '',
    partition: canMerge ? '' : '0',
    format: 'auto',
    schemaContext: '',
    ...noFilters,
  })
  const { from, offset, partition, format, schemaContext, ...filters } = query
  const live = from === 'live',
    start = from === 'offset' ? offset || '0' : live ? '' : from
  const r = useRecords(
    t.name,
    live ? 'tail' : queryString(filters) ? 'search' : 'messages',
    queryString({ ...filters, partition, schemaContext, from: start }),
  )
  const view = { topic: t.name, format: format as Format, search: filters.q, schemaContext }
  return (
    <>
      <div class="panel">
        <div class="controls">
          <Select
            label="From"
            value={from}
            onInput={e => setQuery({ from: e.currentTarget.value, offset: '' })}
            options={[
              ['newest', 'Newest'],
              ['oldest', 'Oldest'],
              ['offset', 'Offset'],
              ['live', 'Live tail'],
            ]}
          />
          {from === 'offset' && (
            <Input
              label="Offset"
              type="number"
              min={0}
              placeholder="0"
              defaultValue={offset}
              onChange={e => setQuery({ offset: e.currentTarget.value })}
            />
          )}
          <Select
            label="Partition"
            value={partition}
            onInput={e => setQuery({ partition: e.currentTarget.value })}
            options={[
              ...(canMerge ? [['', 'All'] as [string, string]] : []),
              ...partitionOptions(t),
            ]}
          />
          <Select
            label="Show as"
            value={format}
            onInput={e => setQuery({ format: e.currentTarget.value })}
            options={[
              ['auto', 'Auto'],
              ['text', 'Text'],
              ['hex', 'Hex'],
            ]}
          />
          <div class="actions">
            {live && r.busy ? (
              <button type="button" onClick={r.stop}>
                Stop
              </button>
            ) : (
              <button type="button" onClick={() => r.load()}>
                {live ? 'Restart' : 'Refresh'}
              </button>
            )}
            <Export
              topic={t.name}
              params={{
                ...filters,
                partition,
                schemaContext,
                from: from === 'offset' ? start : filters.since,
                to: filters.until,
              }}
            />
          </div>
        </div>
        <FilterForm filters={filters} onChange={setQuery} />
      </div>
      <ErrorMessage of={r.error} />
      {r.progress && (
        <p role="status" class="muted">
          {!r.progress.done && (
            <progress
              max={r.progress.total || 1}
              value={r.progress.searched}
              aria-label="Search progress"
            />
          )}{' '}
          {formatCount(r.progress.found)} found in {formatCount(r.progress.searched)} of{' '}
          {formatCount(r.progress.total)} offsets
          {!r.progress.done && r.busy && (
            <>
              {' '}
              <button type="button" onClick={r.stop}>
                Stop
              </button>
            </>
          )}
        </p>
      )}
      {live && r.busy && (
        <p class="muted" role="status">
          <Badge kind="good">live</Badge> New records appear here as they arrive.
          {r.skipped > 0 && ` ${formatCount(r.skipped)} skipped to keep up with the produce rate.`}
        </p>
      )}
      {r.rows.length > 0 ? (
        <div class="scroll">
          <table class="messages" aria-label="Records">
            <thead>
              <tr>
                <th class="n">Partition</th>
                <th class="n">Offset</th>
                <th class="optional">Timestamp</th>
                <th class="optional">Key</th>
                <th>Value</th>
              </tr>
            </thead>
            <tbody>
              {r.rows.map(m => (
                <RecordRow key={`${m.partition}:${m.offset}`} m={m} view={view} />
              ))}
            </tbody>
          </table>
        </div>
      ) : (
        !r.busy &&
        !r.error && (
          <Empty>
            No records found{r.incomplete?.length ? ' among those that could be read' : ''}.
          </Empty>
        )
      )}
      <div class="pager">
        {r.rows.length > 0 && <span>{formatCount(r.rows.length)} shown</span>}
        {r.next && (
          <button type="button" aria-busy={r.busy} onClick={() => r.busy || r.load(r.next)}>
            {r.next.startsWith('older') ? 'Load older' : 'Load more'}
          </button>
        )}
      </div>
    </>
  )
}
