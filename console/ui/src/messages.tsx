import type { RefObject } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import {
  errorMessage,
  get,
  type Content,
  type Message,
  type Messages as Page,
  type TopicDetail,
} from './api'
import { useCells, type RowCells } from './cells'
import { ColumnChooser, FieldCell, formatColumns, parseColumns } from './columns'
import {
  Badge,
  bytes,
  Empty,
  ErrorMessage,
  formatCount,
  formatTime,
  pluralize,
  sumKnown,
} from './components'
import {
  clipboardText,
  ContentView,
  Highlight,
  isTruncated,
  Preview,
  shownContent,
  shownText,
  type Format,
} from './content'
import { CopyButton } from './copy'
import { CountDialog } from './counts'
import { ExportDialog, exportUrl, ResultWarnings } from './export'
import { ActionButton, Input, Select, text } from './forms'
import { Generate } from './generate'
import { ProduceDialog } from './produce'
import { ProtobufButton, recordsPath, useProtobuf } from './protobuf'
import { maxRows, useRecords, type Results } from './records'
import { RecordTraceView } from './recordtrace'
import { Redrive } from './redrive'
import { queryString, useQuery } from './router'
import { DecodingNote } from './schemas'
import { sentence } from './write'

const partitionOptions = (t: TopicDetail) => t.partitions.map(p => String(p.partition))

type View = {
  topic: string
  format: Format
  search: string
  schemaContext: string
  protobuf: string // See useProtobuf.
  columns: string[] // Paths of JSON fields.
  // phoneColumn is the one of these columns that fits on a phone: the one that orders the table.
  phoneColumn: 'offset' | 'time' | 'key'
  onResend: (m: Message) => void
  detail: TopicDetail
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
  const range = { partition: String(m.partition), from: String(m.offset), to: String(m.offset + 1) }
  const recordUrl = (format: string) => exportUrl(topic, { ...range, format, uncommitted: 'true' })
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
            <a aria-label={`Download ${name}`} href={recordUrl(`${name}s`)} download>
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
        <Redrive of={view.detail} label="Redrive record" params={{ ...range, schemaContext }} />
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
                  {h.integer && format !== 'hex' ? (
                    <Highlight text={h.integer} search={search} />
                  ) : h.value?.text && format !== 'hex' ? (
                    <Highlight text={shownText(h.value.text, format)} search={search} />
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
        {m.timestamp} · offset {m.offset}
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

const optional = (column: View['phoneColumn'], view: View) =>
  column === view.phoneColumn ? '' : 'optional'

function RecordRow({ m, cells, view }: { m: Message; cells?: RowCells; view: View }) {
  // A marker names its outcome itself.
  const transaction = m.control ? undefined : (cells?.transaction ?? m.transaction)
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
          (expandable ? 'record' : '') + (m.control || transaction === 'aborted' ? ' dim' : '')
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
        <td class={`n ${optional('offset', view)}`}>{m.offset}</td>
        <td class={`time ${optional('time', view)}`} title={m.timestamp}>
          {formatTime(m.timestamp)}
        </td>
        <td class={`cell ${optional('key', view)}`}>
          {expandable && <Preview of={m.key} {...view} />}
        </td>
        {view.columns.map(path =>
          expandable ? (
            <FieldCell key={path} of={cells} path={path} search={view.search} />
          ) : (
            <td key={path} />
          ),
        )}
        <td class={expandable ? 'cell' : m.error && 'error-text'}>
          {transaction && (
            <>
              <Badge kind={transactionBadges[transaction] ?? 'plain'}>{transaction}</Badge>{' '}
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

const noFilters = { q: '', key: '', header: '', field: '', since: '', until: '' }
type Filters = typeof noFilters

// The URL holds times in UTC, so that a link means the same in every time zone.
const toLocalInput = (time: string) =>
  Number.isNaN(Date.parse(time)) ? '' : formatTime(time).replace(' ', 'T')
const fromLocalInput = (value: string) => value && new Date(value).toISOString()
const isTime = (name: string) => name === 'since' || name === 'until'

function FilterForm({
  form,
  filters,
  onChange,
}: {
  form: RefObject<HTMLFormElement | null>
  filters: Filters
  onChange: (filters: Filters) => void
}) {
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
        // An untouched time keeps the milliseconds that the field does not show.
        const readTime = (name: string, value = filters[name as keyof Filters]) =>
          fromLocalInput(text(data, name)) === fromLocalInput(toLocalInput(value))
            ? value
            : fromLocalInput(text(data, name))
        onChange(
          Object.fromEntries(
            Object.keys(noFilters).map(name => [
              name,
              isTime(name) ? readTime(name) : data.get(name),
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
        <Input label="JSON field" name="field" placeholder="total>100 or state=lost|booked" />
        <Input label="Since" name="since" type="datetime-local" step={1} />
        <Input label="Until" name="until" type="datetime-local" step={1} />
      </div>
    </form>
  )
}

// describeCount says how many records an export has, from a search that has seen them or else from the offsets.
function describeCount(t: TopicDetail, partition: string, start: number, search?: Results): string {
  if (search) {
    const count = search.rows.filter(
      m => !m.error && !transactionBadges[m.transaction ?? ''],
    ).length
    const isExact =
      search.progress?.done && !search.next && !search.removed && !search.incomplete?.length
    if (isExact) return pluralize(count, 'record')
    if (count) return `At least ${pluralize(count, 'record')}`
  }
  const total = sumKnown(
    t.partitions
      .filter(p => !partition || String(p.partition) === partition)
      .map(p =>
        p.highWatermark < 0 ? -1 : Math.max(p.highWatermark - Math.max(p.logStartOffset, start), 0),
      ),
  )
  return total < 0 ? 'An unknown number of records' : `Up to ${pluralize(total, 'record')}`
}

function TailStatus({ of: r }: { of: Results }) {
  return (
    <p class="muted" role="status">
      {r.disconnected ? (
        <>
          <Badge kind="warn">reconnecting</Badge> {sentence(r.disconnected)}
        </>
      ) : r.busy && r.isPaused ? (
        <>
          <Badge kind="plain">paused</Badge> Reading the records again…
        </>
      ) : r.busy && r.next ? (
        <>
          <Badge kind="good">live</Badge> New records appear here as they arrive.
        </>
      ) : r.busy ? (
        'Connecting…'
      ) : (
        <>
          <Badge kind="plain">paused</Badge> Resume continues at this position.
        </>
      )}
      {r.skipped > 0 &&
        ` ${formatCount(r.skipped)} skipped: they arrived too fast, or were deleted before they were read.`}
    </p>
  )
}

// questions holds the parameters of the views that must read all records before they show any.
const questions: { [from: string]: { [name: string]: string } } = {
  time: { sort: 'time' },
  latest: { latest: 'true' },
}

export function Messages({ of: t }: { of: TopicDetail }) {
  const [query, setQuery] = useQuery({
    from: 'newest',
    offset: '',
    partition: '',
    format: 'auto',
    schemaContext: '',
    columns: '',
    ...noFilters,
  })
  const { from, offset, partition, format, schemaContext, columns: paths, ...filters } = query
  const columns = parseColumns(paths)
  const [choosesColumns, setChoosesColumns] = useState(false)
  const [dialog, setDialog] = useState<'Count' | 'Export'>()
  const filterForm = useRef<HTMLFormElement>(null)
  // The dialog belongs to the table, because a live tail can remove the record's row.
  const [resent, setResent] = useState<Message>()
  const live = from === 'live',
    question = questions[from],
    start = from === 'offset' ? offset || '0' : live || question ? '' : from
  const protobuf = useProtobuf(t.name)
  const isFiltered = !!queryString(filters)
  const endpoint = live ? 'tail' : question ? 'query' : isFiltered ? 'search' : 'messages'
  const exportStart = from === 'offset' ? start : ''
  const r = useRecords(
    t,
    endpoint,
    {
      ...filters,
      partition,
      schemaContext,
      from: start,
      ...(question && { ...question, limit: '200' }),
    },
    isFiltered,
    protobuf,
  )
  const setColumns = (chosen: string[]) => setQuery({ columns: formatColumns(chosen) })
  const cells = useCells({
    topic: t,
    rows: r.rows,
    columns,
    wantsPaths: choosesColumns || dialog === 'Count',
    schemaContext,
    protobuf,
    onSplit: setColumns,
  })
  const view: View = {
    topic: t.name,
    format: format as Format,
    search: filters.q,
    schemaContext,
    protobuf,
    columns,
    phoneColumn: from === 'latest' ? 'key' : from === 'time' ? 'time' : 'offset',
    onResend: setResent,
    detail: t,
  }
  const selection = { ...filters, partition, schemaContext, from: exportStart, ...question }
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
              ['time', 'Oldest timestamp'],
              ['latest', 'Latest per key'],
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
            options={[['', 'All'], ...partitionOptions(t)]}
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
            {live && r.busy && !r.isPaused ? (
              <button type="button" onClick={r.pause}>
                Pause
              </button>
            ) : (
              <button type="button" onClick={() => (live ? r.resume() : r.load())}>
                {live ? 'Resume' : 'Refresh'}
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
            {(['Count', 'Export'] as const).map(name => (
              <button
                type="button"
                aria-haspopup="dialog"
                onClick={() => {
                  filterForm.current!.requestSubmit() // What was typed applies too.
                  setDialog(name)
                }}
              >
                {name}
              </button>
            ))}
            {from !== 'latest' && (
              <Redrive
                of={t}
                label="Redrive"
                params={{ ...filters, partition, schemaContext, from: exportStart }}
              />
            )}
          </div>
        </div>
        <FilterForm form={filterForm} filters={filters} onChange={setQuery} />
        {choosesColumns && (
          <ColumnChooser
            suggested={cells.paths}
            error={cells.pathsError}
            columns={columns}
            onChange={setColumns}
          />
        )}
      </div>
      {dialog === 'Count' && (
        <CountDialog
          topic={t.name}
          params={selection}
          fields={cells.paths ?? []}
          onClose={() => setDialog(undefined)}
        />
      )}
      {dialog === 'Export' && (
        <ExportDialog
          topic={t.name}
          params={selection}
          columns={columns}
          count={describeCount(
            t,
            partition,
            Number(exportStart),
            endpoint === 'search' ? r : undefined,
          )}
          onClose={() => setDialog(undefined)}
        />
      )}
      {resent && (
        <ProduceDialog
          of={t}
          source={resent}
          schemaContext={schemaContext}
          onClose={() => setResent(undefined)}
        />
      )}
      <ErrorMessage of={r.error ?? cells.error} />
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
      {r.progress?.missingField && !r.progress.found && (
        <p class="notice" role="status">
          None of the records that were tested has the field {r.progress.missingField}. Check the
          path.
        </p>
      )}
      <ResultWarnings of={r.progress?.warnings} />
      {live && <TailStatus of={r} />}
      {r.removed > 0 && (
        <p class="muted" role="status">
          The table holds {formatCount(maxRows)} records, so {formatCount(r.removed)} that it showed
          earlier were removed.
        </p>
      )}
      {r.rows.length > 0 ? (
        <div class="scroll records">
          <table class="messages" aria-label="Records" style={{ '--fields': columns.length }}>
            <thead>
              <tr>
                <th class="n">Partition</th>
                <th class={`n ${optional('offset', view)}`}>Offset</th>
                <th class={optional('time', view)}>Timestamp</th>
                <th class={optional('key', view)}>Key</th>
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
                <RecordRow
                  key={`${m.partition}:${m.offset}`}
                  m={m}
                  cells={cells.of(m)}
                  view={view}
                />
              ))}
            </tbody>
          </table>
        </div>
      ) : (
        !r.busy &&
        !r.error &&
        (!live || (r.isPaused && isFiltered)) && (
          <Empty>
            {r.incomplete?.length ? (
              'No records found among those that could be read.'
            ) : isTopicEmpty ? (
              <>
                This topic has no records. Send one with Produce, or{' '}
                <Generate of={t} label="Generate some" />
              </>
            ) : (
              'No records found.'
            )}
          </Empty>
        )
      )}
      <div class="pager">
        {r.rows.length > 0 && <span>{formatCount(r.rows.length)} shown</span>}
        {r.next && !live && (
          <button type="button" aria-busy={r.busy} onClick={() => r.busy || r.load(r.next)}>
            {r.next.startsWith('older') ? 'Load older' : 'Load more'}
          </button>
        )}
      </div>
    </>
  )
}
