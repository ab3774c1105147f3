import { useEffect, useRef, useState } from 'preact/hooks'
import { api, mutate, get, stream, errorMessage, useApi, type Content, type Message, type Messages, type Progress, type TopicDetail } from './api'
import { Badge, bytes, ActionForm, formatCount, ErrorMessage, link, PositionSuggestions } from './components'

type Format = 'auto' | 'text' | 'json' | 'hex'

const contentBytes = (c: Content) => c.text !== undefined ? new TextEncoder().encode(c.text)
  : Uint8Array.from(atob(c.base64 ?? ''), b => b.charCodeAt(0))

const hexLine = (b: Uint8Array) => [...b].map(x => x.toString(16).padStart(2, '0')).join(' ')

function hexDump(b: Uint8Array): string {
  const lines = []
  for (let i = 0; i < b.length; i += 16) {
    const row = b.subarray(i, i + 16)
    lines.push(i.toString(16).padStart(6, '0') + '  ' + hexLine(row).padEnd(47) + '  ' + [...row].map(x => x > 31 && x < 127 ? String.fromCharCode(x) : '.').join(''))
  }
  return lines.join('\n')
}

// indentJson pretty-prints JSON token by token, because JSON.parse would round numbers with more
// than 15 digits.
function indentJson(json: string): string {
  let depth = 0, out = ''
  const tokens = json.match(/"(?:[^"\\]+|\\.)*"|[{}[\],:]|[^\s{}[\],:"]+/g) ?? []
  const line = () => '\n' + '  '.repeat(Math.min(depth, 20)) // Cap the indent to bound the output size.
  tokens.forEach((token, i) => {
    const empty = '{['.includes(tokens[i - 1] ?? ' ') // The previous token is an opening bracket.
    if ('}]'.includes(token)) { depth--; out += (empty ? '' : line()) + token } else {
      if (i && empty) out += line()
      out += token === ':' ? ': ' : token
      if (token === ',') out += line()
    }
    if ('{['.includes(token)) depth++
  })
  return out
}

// formatContent renders a key or value in the given format. Truncated or invalid JSON is unchanged.
function formatContent(c: Content, format: Format): string {
  if (format === 'hex' || c.text === undefined && format !== 'text') return hexDump(contentBytes(c))
  const t = c.text ?? new TextDecoder().decode(contentBytes(c))
  if (format === 'text') return t
  try { JSON.parse(t) } catch { return t }
  return indentJson(t)
}

const previewContent = (c: Content | null, format: Format) => !c ? <i class="muted">null</i>
  : !c.size ? <i class="muted">empty</i>
  : format === 'hex' || c.text === undefined ? hexLine(contentBytes(c).subarray(0, 40)) : c.text.slice(0, 200)

// exportUrl returns the download URL of an export, omitting empty parameters.
const exportUrl = (topic: string, params: { [parameter: string]: string }) =>
  `${api('topics', topic, 'export')}?${new URLSearchParams(Object.entries(params).filter(([, value]) => value))}`

function Export({ topic, partition, search }: { topic: string; partition: string; search: string }) {
  const [params, set] = useState({ format: 'json', from: '', to: '' })
  return <details class="action"><summary>Export</summary>
    <p class="muted">{partition ? `Partition ${partition}` : 'All partitions'}{search && `, records containing “${search}”`}, up to the last stable offset. Aborted transactions are excluded.</p>
    <div class="controls">
      <label>Format <select value={params.format} onChange={e => set({ ...params, format: e.currentTarget.value })}>
        <option value="json">JSON lines</option><option value="values">Raw values</option><option value="keys">Raw keys</option>
      </select></label>
      <label>Start at <input placeholder="oldest" list="positions" onInput={e => set({ ...params, from: e.currentTarget.value.trim() })} /></label>
      <label>End before <input placeholder="newest" list="positions" onInput={e => set({ ...params, to: e.currentTarget.value.trim() })} /></label>
      <PositionSuggestions />
      <a class="button" href={exportUrl(topic, { ...params, partition, q: search })}>Download</a>
    </div>
  </details>
}

const Field = ({ name, of, format }: { name: string; of: Content | null; format: Format }) => <>
  <h3>{name} {of && <span class="muted">{bytes(of.size)}</span>}</h3>
  {of ? <pre>{formatContent(of, format)}</pre> : <p class="muted">null</p>}
</>

function RecordDetail({ topic, of: shown, format }: { topic: string; of: Message; format: Format }) {
  const [m, set] = useState(shown)
  const [error, setError] = useState<string>()
  const truncated = [m.key, m.value].some(c => c && c.size > (c.text !== undefined ? new TextEncoder().encode(c.text).length : contentBytes(c).length))
  const loadFullRecord = async () => {
    const query = new URLSearchParams({ partition: String(m.partition), from: String(m.offset), limit: '1', bytes: String(1 << 20) })
    try {
      const found = (await get<Messages>(`${api('topics', topic, 'messages')}?${query}`)).records[0]
      if (found?.offset === m.offset) set(found)
      else setError('This record has been deleted.')
    } catch (e) { setError(errorMessage(e)) }
  }
  return <div class="detail">
    {truncated && <p><button onClick={loadFullRecord}>Show up to 1 MiB</button></p>}
    <ErrorMessage of={error} />
    <Field name="Key" of={m.key} format={format} />
    <Field name="Value" of={m.value} format={format} />
    {m.headers.length > 0 && <><h3>Headers</h3><dl>
      {m.headers.map(h => <><dt>{h.name}</dt><dd>{h.value ? formatContent(h.value, format === 'json' ? 'auto' : format) : <i>null</i>}</dd></>)}
    </dl></>}
    {m.skippedHeaders && <p class="muted">and {m.skippedHeaders} more headers</p>}
    <p class="muted">{m.timestamp}{m.producerId >= 0 && `, producer ${m.producerId}`}{(['key', 'value'] as const).map(f => m[f] && <>, <a href={exportUrl(topic, {
      partition: String(m.partition), from: String(m.offset), to: String(m.offset + 1), format: f + 's', uncommitted: 'true',
    })}>download {f}</a></>)}</p>
  </div>
}

const transactionBadges = { aborted: 'bad', open: 'warn', committed: 'plain' } as const

function RecordRow({ topic, m, format }: { topic: string; m: Message; format: Format }) {
  const [open, set] = useState(false)
  const special = !!(m.control || m.error)
  return <>
    <tr class={m.control || m.transaction === 'aborted' ? 'dim' : ''}>
      <td class="n">{special ? m.partition : <button class="quiet" aria-expanded={open} aria-label={`Partition ${m.partition}, offset ${m.offset}`} onClick={() => set(!open)}>
        {open ? '▾' : '▸'} {m.partition}</button>}</td>
      <td class="n">{m.offset}</td>
      <td class="time" title={m.timestamp}>{new Date(m.timestamp).toLocaleString('sv').replace(',', '.')}</td>
      {m.error ? <td colSpan={2} class="error-text">{m.error}</td>
        : m.control ? <td colSpan={2}>Transaction marker: {m.control}</td>
        : <><td class="cell key">{previewContent(m.key, format)}</td><td class="cell">{previewContent(m.value, format)}</td></>}
      <td>{m.transaction && <Badge kind={transactionBadges[m.transaction as keyof typeof transactionBadges] ?? 'plain'}>{m.transaction}</Badge>}</td>
    </tr>
    {open && <tr><td colSpan={6}><RecordDetail topic={topic} of={m} format={format} /></td></tr>}
  </>
}

// maxRows is the maximum number of records kept in the table.
const maxRows = 2000

export function MessagesPage({ topic }: { topic: string }) {
  const { data: t } = useApi<TopicDetail>(api('topics', topic), 60)
  const [from, setFrom] = useState('newest')
  const [position, setPosition] = useState('')
  const [partition, setPartition] = useState('')
  const [format, setFormat] = useState<Format>('auto')
  const [search, setSearch] = useState('')
  const [rows, setRows] = useState<Message[]>([])
  const [next, setNext] = useState('')
  const [error, setError] = useState<string>()
  const [busy, setBusy] = useState(false)
  const [progress, setProgress] = useState<Progress>()
  const [skipped, setSkipped] = useState(0)
  const activeRequest = useRef<AbortController | undefined>(undefined)
  const live = from === 'live' && !search

  // load cancels the active request, then fetches the first page or continues from cursor.
  const load = async (cursor?: string) => {
    activeRequest.current?.abort()
    const controller = activeRequest.current = new AbortController()
    const start = from === 'offset' ? position || '0' : from === 'time' ? new Date(position || 0).toISOString() : from
    const query = new URLSearchParams(cursor ? { cursor } : {
      ...(search ? ['offset', 'time'].includes(from) && { from: start } : !live && { from: start }), ...(partition && { partition }),
    })
    if (!cursor) setRows([])
    setBusy(true)
    setNext('')
    setProgress(undefined)
    setSkipped(0)
    setError(undefined)
    const add = (found: Message[]) => setRows(rows => [...rows, ...found].slice(-maxRows))
    try {
      if (search) {
        query.set('q', search)
        await stream(`${api('topics', topic, 'search')}?${query}`, controller.signal, {
          records: add, progress: (p: Progress) => { setProgress(p); setNext(p.next) },
        })
      } else if (live) {
        query.set('limit', '200')
        await stream(`${api('topics', topic, 'tail')}?${query}`, controller.signal, {
          records: (found: Message[]) => setRows(rows => [...found.reverse(), ...rows].slice(0, maxRows)),
          skipped: (s: { offsets: number }) => setSkipped(n => n + s.offsets),
        })
        setError('The broker closed the live tail.')
      } else {
        const page = await get<Messages>(`${api('topics', topic, 'messages')}?${query}`, controller.signal)
        add(page.records)
        setNext(page.next)
      }
    } catch (e) {
      if (controller.signal.aborted) return
      setError(errorMessage(e))
    }
    if (activeRequest.current === controller) setBusy(false)
  }
  useEffect(() => { void load() }, [topic, from, position, partition, search])
  useEffect(() => () => activeRequest.current?.abort(), [])

  return <>
    <h1><a href={link('topics', topic)}>{topic}</a> messages</h1>
    <form class="controls" onSubmit={e => { e.preventDefault(); setSearch(new FormData(e.currentTarget).get('q') as string) }}>
      <label>From <select value={from} onChange={e => { setPosition(''); setFrom(e.currentTarget.value) }}>
        <option value="newest">Newest</option><option value="oldest">Oldest</option>
        <option value="offset">Offset</option><option value="time">Timestamp</option><option value="live">Live tail</option>
      </select></label>
      {from === 'offset' && <input type="number" min={0} placeholder="0" aria-label="Offset" onChange={e => setPosition(e.currentTarget.value)} />}
      {from === 'time' && <input type="datetime-local" step={1} aria-label="Time" onChange={e => setPosition(e.currentTarget.value)} />}
      <label>Partition <select value={partition} onChange={e => setPartition(e.currentTarget.value)}>
        <option value="">all</option>{t?.partitions.map(p => <option value={p.partition}>{p.partition}</option>)}
      </select></label>
      <label>Show as <select value={format} onChange={e => setFormat(e.currentTarget.value as Format)}>
        <option value="auto">Auto</option><option value="text">Text</option><option value="json">JSON</option><option value="hex">Hex</option>
      </select></label>
      <input type="search" name="q" placeholder="Search keys, values, headers" aria-label="Search keys, values and headers"
        onInput={e => { if (!e.currentTarget.value) setSearch('') }} />
      <button>Search</button>
      {!live && <button type="button" onClick={() => load()} disabled={busy}>Refresh</button>}
    </form>
    <ActionForm name="Produce" submitLabel="Send" action={async form => {
      const headers = String(form.get('headers')).split('\n').filter(Boolean).map(line => line.split(/:\s*(.*)/s, 2))
      const created = await mutate<{ partition: number; offset: number }>('POST', api('topics', topic, 'messages'), {
        key: form.get('key') || null, value: form.get('value'), headers: Object.fromEntries(headers.map(([name, value]) => [name, value ?? ''])),
      })
      if (!live) void load()
      return `Produced to partition ${created.partition} at offset ${created.offset}.`
    }}>
      <label>Key <input name="key" /></label>
      <label>Value <textarea name="value" rows={3} /></label>
      <label>Headers (one name: value per line) <textarea name="headers" rows={3} /></label>
    </ActionForm>
    <Export topic={topic} partition={partition} search={search} />
    <ErrorMessage of={error} />
    {progress && <p role="status"><progress max={progress.total || 1} value={progress.done ? progress.total || 1 : progress.searched} aria-label="Search progress" />
      {' '}{formatCount(progress.found)} found in {formatCount(progress.searched)} of {formatCount(progress.total)} offsets
      {!progress.done && busy && <> <button onClick={() => { activeRequest.current?.abort(); setBusy(false) }}>Stop</button></>}</p>}
    {live && busy && <p class="muted" role="status">New records appear here as they arrive.{skipped > 0 && ` ${formatCount(skipped)} skipped to keep up with the produce rate.`}</p>}
    {rows.length > 0 && <div class="scroll"><table class="messages">
      <thead><tr><th class="n">Partition</th><th class="n">Offset</th><th>Timestamp</th><th>Key</th><th>Value</th><th>Transaction</th></tr></thead>
      <tbody>{rows.map(m => <RecordRow key={`${m.partition}:${m.offset}`} topic={topic} m={m} format={format} />)}</tbody>
    </table></div>}
    {!rows.length && !busy && !error && <p class="muted">No records found.</p>}
    <p>{next && <button onClick={() => load(next)} disabled={busy}>{next.startsWith('older') ? 'Load older' : 'Load more'}</button>}
      {rows.length > 0 && <span class="muted"> {formatCount(rows.length)} shown</span>}</p>
  </>
}
