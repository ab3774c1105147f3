import { useCallback, useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import {
  api,
  errorMessage,
  get,
  stream,
  useReportGaps,
  withBody,
  type Content,
  type Gaps,
  type Message,
  type Messages as Page,
  type Progress,
  type TopicDetail,
} from './api'
import { ColumnChooser, FieldCell, formatColumns, parseColumns } from './columns'
import { Badge, bytes, Empty, ErrorMessage, formatCount, formatTime } from './components'
import {
  clipboardText,
  ContentView,
  Highlight,
  isTruncated,
  Preview,
  shownContent,
  type Format,
} from './content'
import { CopyButton } from './copy'
import { ActionButton, CancelButton, Checkbox, Dialog, Input, Select, text } from './forms'
import { ProduceDialog } from './produce'
import { ProtobufButton, recordsPath, useProtobuf } from './protobuf'
import { RecordTraceView } from './recordtrace'
import { queryString, useQuery } from './router'
import { DecodingNote } from './schemas'

const partitionOptions = (t: TopicDetail) => t.partitions.map(p => String(p.partition))

const exportUrl = (topic: string, params: { [name: string]: string }) =>
  `${api('topics', topic, 'export')}?${queryString(params)}`

// downloadWithProtobuf saves an export that a link cannot request, because it needs a body.
async function downloadWithProtobuf(
  topic: string,
  params: { [name: string]: string },
  protobuf: string,
) {
  const url = `${recordsPath(topic, 'export', protobuf)}?${queryString(params)}`
  const response = await fetch(url, withBody(protobuf))
  if (!response.ok) throw new Error((await response.json()).error)
  const a = document.createElement('a')
  a.href = URL.createObjectURL(await response.blob())
  a.download = response.headers.get('Content-Disposition')!.replace(/.*filename=/, '')
  a.click()
  setTimeout(() => URL.revokeObjectURL(a.href), 60_000)
}

function Export({ topic, params }: { topic: string; params: { [name: string]: string } }) {
  const [open, setOpen] = useState(false)
  const [format, setFormat] = useState('json')
  // The parameter decode. By default, only the filters apply to decoded records.
  const [decode, setDecode] = useState('')
  const [error, setError] = useState<string>()
  const protobuf = useProtobuf(topic)
  const download = (e: MouseEvent) => {
    if (!protobuf) return
    e.preventDefault()
    setError(undefined)
    downloadWithProtobuf(topic, { ...params, format, decode }, protobuf).catch(e =>
      setError(errorMessage(e)),
    )
  }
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
            <ErrorMessage of={error} />
            <div class="buttons">
              <CancelButton label="Close" />
              <a
                class="button primary"
                href={exportUrl(topic, { ...params, format, decode })}
                onClick={download}
              >
                Download
              </a>
            </div>
          </div>
        </Dialog>
      )}
    </>
  )
}

type View = {
  topic: string
  format: Format
  search: string
  schemaContext: string
  protobuf: string // See useProtobuf.
  columns: string[] // Paths of JSON fields.
  onResend: (m: Message) => void
}

// readFullRecord reads m again, with up to 1 MiB of its key, its value and its headers.
async function readFullRecord(m: Message, { topic, schemaContext, protobuf }: View) {
  const query = queryString({
    partition: String(m.partition),
    from: String(m.offset),
    limit: '1',
    bytes: String(1 << 20),
    schemaContext,
  })
  const url = `${recordsPath(topic, 'messages', protobuf)}?${query}`
  const found = (await get<Page>(url, undefined, protobuf)).records[0]
  if (found?.offset !== m.offset || found.timestamp !== m.timestamp)
    throw new Error('This record has been deleted.')
  return found
}

function RecordDetail({ of: shown, view }: { of: Message; view: View }) {
  const { topic, format, search, schemaContext } = view
  const [full, setFull] = useState<Message>()
  const [error, setError] = useState<string>()
  const m = full ?? shown
  const isCut = (c: Content | null) => !!c && isTruncated(shownContent(c, format))
  const withFullRecord = (use: (m: Message) => void) => () => {
    setError(undefined)
    readFullRecord(m, view).then(use, e => setError(errorMessage(e)))
  }
  const recordUrl = (format: string) =>
    exportUrl(topic, {
      partition: String(m.partition),
      from: String(m.offset),
      to: String(m.offset + 1),
      format,
      uncommitted: 'true',
    })
  const readJsonLine = async () => {
    const response = await fetch(recordUrl('json'))
    if (!response.ok) throw new Error((await response.json()).error)
    const line = await response.text()
    if (!line) throw new Error('This record has been deleted.')
    return line
  }
  const readField = async (name: 'key' | 'value') => {
    const c = isCut(m[name]) ? (await readFullRecord(m, view))[name] : m[name]
    if (isCut(c)) throw new Error('It exceeds 1 MiB. Download it instead.')
    return clipboardText(c!, format)
  }
  const field = (label: string, name: 'key' | 'value', c = m[name]) => (
    <>
      <div class="label">
        <b>{label}</b>{' '}
        {c ? (
          <>
            {bytes(c.size)}
            {c.decoded && <DecodingNote of={c.decoded} schemaContext={schemaContext} />}
            <CopyButton quiet name={name} read={() => readField(name)} />
            <a aria-label={`Download ${name}`} href={recordUrl(`${name}s`)}>
              Download
            </a>
          </>
        ) : (
          'null'
        )}
      </div>
      {c?.decoded?.error && <p class="notice">Not decoded: {c.decoded.error}</p>}
      {c && shownContent(c, format).size > 0 && (
        <ContentView name={label} of={c} format={format} search={search} />
      )}
    </>
  )
  return (
    <div class="detail">
      <div class="actions">
        <ActionButton label="Edit and send again" onClick={withFullRecord(view.onResend)} />
        <CopyButton name="record" read={readJsonLine} />
        {!full && (isCut(m.key) || isCut(m.value)) && (
          <button type="button" onClick={withFullRecord(setFull)}>
            Show up to 1 MiB
          </button>
        )}
      </div>
      <ErrorMessage of={error} />
      {field('Key', 'key')}
      {field('Value', 'value')}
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
        {m.producerId !== '-1' && ` · producer ID ${m.producerId}`}
      </div>
      <RecordTraceView topic={topic} of={m} />
    </div>
  )
}

const transactionBadges: { [state: string]: 'bad' | 'warn' } = { aborted: 'bad', open: 'warn' }

// describeFormat returns the format of a value, with its schema ID if it has one.
function describeFormat({ decoded, text }: Content) {
  if (!decoded?.format) return text === undefined ? 'binary' : 'text'
  const name = { AVRO: 'Avro', PROTOBUF: 'Protobuf', JSON: 'JSON Schema' }[decoded.format]
  return [name ?? decoded.format, decoded.schemaId].filter(Boolean).join(' #')
}

function RecordRow({ m, view }: { m: Message; view: View }) {
  const [open, setOpen] = useState(false)
  const expandable = !m.control && !m.error
  const decodeError = m.value?.decoded?.error ?? (view.protobuf && m.key?.decoded?.error)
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
        {view.columns.map(path => (
          <FieldCell key={path} of={m} path={path} search={view.search} />
        ))}
        <td class={expandable ? 'cell' : m.error && 'error-text'}>
          {m.transaction && (
            <>
              <Badge kind={transactionBadges[m.transaction] ?? 'plain'}>{m.transaction}</Badge>{' '}
            </>
          )}
          {decodeError && (
            <span title={decodeError}>
              <Badge kind="warn">not decoded</Badge>{' '}
            </span>
          )}
          {expandable && !decodeError && !!m.value?.size && (
            <span class="format" data-format={describeFormat(m.value)} />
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
          <td colSpan={5 + view.columns.length}>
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
// After a change, the rows stay until their replacements arrive, so that open ones keep the focus.
function useRecords(
  { name: topic, id: topicId }: TopicDetail,
  endpoint: 'messages' | 'search' | 'tail',
  query: string,
  protobuf: string,
) {
  const [results, set] = useState<Results>({ rows: [], next: '', busy: true, skipped: 0 })
  useReportGaps(results.incomplete)
  const active = useRef<AbortController | undefined>(undefined)
  const load = useCallback(
    async (cursor?: string, keepsRows = false) => {
      active.current?.abort()
      active.current = new AbortController()
      const { signal } = active.current
      const update = (change: (r: Results) => Partial<Results>) => {
        if (!signal.aborted) set(r => ({ ...r, ...change(r) }))
      }
      const append = (found: Message[]) =>
        update(r => ({ rows: [...r.rows, ...found].slice(-maxRows) }))
      const url = `${recordsPath(topic, endpoint, protobuf)}?${query}${cursor ? `&${queryString({ cursor })}` : ''}`
      set(r => ({
        rows: cursor || (keepsRows && endpoint === 'messages') ? r.rows : [],
        next: cursor ?? '',
        busy: true,
        skipped: 0,
      }))
      try {
        if (endpoint === 'search') {
          await stream(
            url,
            signal,
            {
              records: append,
              incomplete: incomplete => update(() => ({ incomplete })),
              progress: progress => update(() => ({ progress, next: progress.next })),
            },
            protobuf,
          )
        } else if (endpoint === 'tail') {
          await stream(
            `${url}&limit=200`,
            signal,
            {
              records: found =>
                update(r => ({ rows: [...[...found].reverse(), ...r.rows].slice(0, maxRows) })),
              incomplete: incomplete => update(() => ({ incomplete })),
              skipped: s => update(r => ({ skipped: r.skipped + s.offsets })),
            },
            protobuf,
          )
          throw new Error('The broker closed the live tail.')
        } else {
          const page = await get<Page & Gaps>(url, signal, protobuf)
          if (cursor) append(page.records)
          else update(() => ({ rows: page.records }))
          update(() => ({ next: page.next, incomplete: page.incomplete }))
        }
      } catch (e) {
        update(() => ({ error: errorMessage(e) }))
      }
      update(() => ({ busy: false }))
    },
    [topic, endpoint, query, protobuf],
  )
  useLayoutEffect(() => {
    const reload = () => {
      if (endpoint !== 'tail') void load(undefined, true)
    }
    void load()
    addEventListener('changed', reload)
    return () => {
      removeEventListener('changed', reload)
      active.current?.abort()
    }
  }, [endpoint, load, topicId])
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
    columns: '',
    ...noFilters,
  })
  const { from, offset, partition, format, schemaContext, columns: paths, ...filters } = query
  const columns = parseColumns(paths)
  const [choosesColumns, setChoosesColumns] = useState(false)
  // The dialog belongs to the table, because a live tail can remove the record's row.
  const [resent, setResent] = useState<Message>()
  const live = from === 'live',
    start = from === 'offset' ? offset || '0' : live ? '' : from
  const protobuf = useProtobuf(t.name)
  const r = useRecords(
    t,
    live ? 'tail' : queryString(filters) ? 'search' : 'messages',
    queryString({ ...filters, partition, schemaContext, from: start }),
    protobuf,
  )
  const view = {
    topic: t.name,
    format: format as Format,
    search: filters.q,
    schemaContext,
    protobuf,
    columns,
    onResend: setResent,
  }
  const isTopicEmpty = t.partitions.every(
    p => p.highWatermark >= 0 && p.highWatermark === p.logStartOffset,
  )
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
            <button
              type="button"
              aria-expanded={choosesColumns}
              onClick={() => setChoosesColumns(!choosesColumns)}
            >
              Columns{columns.length > 0 && ` (${columns.length})`}
            </button>
            <ProtobufButton topic={t.name} />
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
        {choosesColumns && (
          <ColumnChooser
            records={r.rows}
            columns={columns}
            onChange={chosen => setQuery({ columns: formatColumns(chosen) })}
          />
        )}
      </div>
      {resent && (
        <ProduceDialog
          of={t}
          source={resent}
          schemaContext={schemaContext}
          onClose={() => setResent(undefined)}
        />
      )}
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
        <div class="scroll records">
          <table class="messages" aria-label="Records" style={{ '--fields': columns.length }}>
            <thead>
              <tr>
                <th class="n">Partition</th>
                <th class="n">Offset</th>
                <th class="optional">Timestamp</th>
                <th class="optional">Key</th>
                {columns.map(path => (
                  <th key={path} class="field-column" title={path}>
                    {path}
                  </th>
                ))}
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
            {r.incomplete?.length
              ? 'No records found among those that could be read.'
              : isTopicEmpty
                ? 'This topic has no records. Send one with Produce.'
                : 'No records found.'}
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
