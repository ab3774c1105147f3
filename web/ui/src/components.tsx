import { createContext, type ComponentChildren } from 'preact'
import { useContext, useEffect, useRef, useState } from 'preact/hooks'
import uPlot from 'uplot'
import { api, errorMessage, useApi, type Findings, type List, type Session } from './api'

const numberFormat = new Intl.NumberFormat('en')

// formatCount adds thousands separators. Negative values mean unknown and render as a dash.
export const formatCount = (n: number) => n < 0 ? '–' : numberFormat.format(n)

export function bytes(n: number): string {
  if (n < 0) return '–'
  let unit = 0
  for (; n >= 1024 && unit < 5; unit++) n /= 1024
  return `${unit && n < 10 ? n.toFixed(1) : Math.round(n)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][unit]}`
}

export const link = (...path: string[]) => '#/' + path.map(encodeURIComponent).join('/')

export const ErrorMessage = ({ of }: { of?: string }) => of ? <p class="failure" role="alert">{of}</p> : null

export const Badge = ({ kind, children }: { kind: 'good' | 'bad' | 'warn' | 'plain'; children: ComponentChildren }) =>
  <span class={'badge ' + kind}>{children}</span>

export const Tile = ({ name, bad, children }: { name: string; bad?: boolean; children: ComponentChildren }) =>
  <div class={bad ? 'tile bad' : 'tile'}><span>{name}</span><strong>{children}</strong></div>

// Diagnostics renders the findings for a topic or group, if there are any.
export function Diagnostics({ of }: { of: string }) {
  const { data } = useApi<Findings>(of + '/diagnostics')
  return data?.findings.length ? <section class="diagnostics" aria-label="Diagnostics">
    <h2>Diagnostics</h2>
    {data.findings.map(f => <article key={f.problem}><h3>{f.problem}</h3><p>{f.cause}</p><p><b>Suggested fix:</b> {f.remedy}</p></article>)}
  </section> : null
}

// SessionContext holds the caller's session. It is undefined until the session has loaded.
export const SessionContext = createContext<Session | undefined>(undefined)

// ActionForm is a collapsible form for a write operation. action returns the success message.
export function ActionForm({ name, submitLabel, action, children }: {
  name: string; submitLabel: string; action: (form: FormData) => Promise<ComponentChildren>; children: ComponentChildren
}) {
  const session = useContext(SessionContext)
  const [result, setResult] = useState<ComponentChildren>()
  const [error, setError] = useState<string>()
  if (!session) return null
  return <details class="action"><summary>{name}</summary>
    {session.readOnlyReason ? <p class="muted">{session.readOnlyReason}</p> : <form onSubmit={async e => {
      e.preventDefault()
      const form = e.currentTarget
      setResult(undefined)
      setError(undefined)
      try {
        setResult(await action(new FormData(form)))
        form.querySelectorAll<HTMLInputElement>('[type=password]').forEach(i => { i.value = '' })
      } catch (e) { setError(errorMessage(e)) }
    }}>{children}<button>{submitLabel}</button></form>}
    <ErrorMessage of={error} />
    {result && <p role="status">{result}</p>}
  </details>
}

// DeleteButton requires a second click to confirm. It is hidden from read-only callers.
export function DeleteButton({ of, action }: { of: string; action: () => Promise<unknown> }) {
  const session = useContext(SessionContext)
  const [confirming, setConfirming] = useState(false)
  const [error, setError] = useState<string>()
  const handleClick = async () => {
    setConfirming(!confirming)
    setError(undefined)
    if (confirming) try { await action() } catch (e) { setError(errorMessage(e)) }
  }
  return session?.readOnlyReason === '' ? <>
    <button class="quiet" aria-label={(confirming ? 'Confirm deleting ' : 'Delete ') + of} onBlur={() => setConfirming(false)} onClick={handleClick}>{confirming ? 'Confirm' : 'Delete'}</button>
    <ErrorMessage of={error} />
  </> : null
}

// ListPage renders a filterable, paginated list. It keeps the current rows while the next response
// loads; refresh reloads immediately.
export function ListPage<T>({ name, sorts, columns, row, emptyMessage, children }: {
  name: string; sorts?: string[]; columns: string[]; row: (item: T, refresh: () => void) => ComponentChildren; emptyMessage: string
  children?: (refresh: () => void) => ComponentChildren
}) {
  const [params, set] = useState({ filter: '', sort: sorts?.[0], offset: 0 })
  const query = new URLSearchParams({ filter: params.filter, offset: String(params.offset), limit: String(pageSize), ...params.sort && { sort: params.sort } })
  const { data, error, refresh } = useApi<List<T>>(`${api(name.toLowerCase())}?${query}`)
  const last = useRef<List<T> | undefined>(undefined)
  if (data) last.current = data
  const shown = data ?? last.current
  return <>
    <h1>{name}</h1>
    <div class="controls">
      <Filter of={name.replace(/^[A-Z](?![A-Z])/, c => c.toLowerCase())} value={params.filter} onChange={filter => set({ ...params, filter, offset: 0 })} />
      {sorts && <label>Sort by <select value={params.sort} onChange={e => set({ ...params, sort: e.currentTarget.value, offset: 0 })}>
        {sorts.map(s => <option value={s}>{s}</option>)}
      </select></label>}
    </div>
    <ErrorMessage of={error} />
    {shown && (shown.total ? <Table columns={columns}>{shown.items.map(item => row(item, refresh))}</Table>
      : <p class="muted">{shown.disabledReason ?? (params.filter ? `No results for “${params.filter}”.` : emptyMessage)}</p>)}
    {shown && !shown.disabledReason && children?.(refresh)}
    {shown && <Pager offset={params.offset} total={shown.total} navigate={offset => set({ ...params, offset })} />}
  </>
}

// PositionSuggestions provides completions for offset inputs that set list="positions".
export const PositionSuggestions = () =>
  <datalist id="positions"><option value="oldest" /><option value="newest" /><option value={new Date().toISOString().slice(0, 19) + 'Z'} /></datalist>

// Table right-aligns numeric columns, whose names are prefixed with #.
export const Table = ({ columns, children }: { columns: string[]; children: ComponentChildren }) =>
  <div class="scroll"><table>
    <thead><tr>{columns.map(h => <th scope="col" class={h[0] === '#' ? 'n' : ''}>{h.replace('#', '')}</th>)}</tr></thead>
    <tbody>{children}</tbody>
  </table></div>

// Filter is a search input with a debounced onChange callback.
export function Filter({ value, onChange, of }: { value: string; onChange: (v: string) => void; of: string }) {
  const timer = useRef(0)
  return <input type="search" placeholder={`Filter ${of}`} aria-label={`Filter ${of}`} defaultValue={value} onInput={e => {
    const typed = e.currentTarget.value
    clearTimeout(timer.current)
    timer.current = window.setTimeout(() => onChange(typed), 150)
  }} />
}

export const pageSize = 50

export const Pager = ({ offset, total, navigate }: { offset: number; total: number; navigate: (offset: number) => void }) =>
  total <= pageSize && !offset ? null : <nav class="pager" aria-label="Pages">
    <button disabled={!offset} onClick={() => navigate(Math.max(0, offset - pageSize))}>Previous</button>
    <span>{formatCount(Math.min(offset + 1, total))} to {formatCount(Math.min(offset + pageSize, total))} of {formatCount(total)}</span>
    <button disabled={offset + pageSize >= total} onClick={() => navigate(offset + pageSize)}>Next</button>
  </nav>

// Plot charts up to 15 minutes of a value, adding a sample whenever response changes.
export function Plot({ name, value, response }: { name: string; value?: number; response?: object }) {
  const container = useRef<HTMLDivElement>(null)
  const plot = useRef<uPlot | undefined>(undefined)
  const [data] = useState<[number[], number[]]>([[], []])
  useEffect(() => {
    const box = container.current!
    const css = (v: string) => () => getComputedStyle(box).getPropertyValue(v)
    const span = (): [number, number] => { // Span at least a minute; uPlot scales a single point to years.
      const to = data[0].at(-1) ?? Date.now() / 1000
      return [Math.min(data[0][0] ?? to, to - 60), to]
    }
    const axis = { stroke: css('--muted'), grid: { stroke: css('--line'), width: 1 }, ticks: { show: false }, font: '11px system-ui' }
    const chart = plot.current = new uPlot({
      width: box.clientWidth, height: 130, legend: { show: false }, cursor: { show: false },
      scales: { x: { range: span }, y: { range: (_, __, max) => [0, Math.max(max * 1.1, 1)] } },
      axes: [axis, { ...axis, size: 64, values: (_, ticks) => ticks.map(formatCount) }],
      series: [{}, { stroke: css('--accent'), width: 2, points: { show: () => data[0].length < 3, size: 5 } }],
    }, data, box)
    const resized = new ResizeObserver(() => chart.setSize({ width: box.clientWidth, height: 130 }))
    resized.observe(box)
    return () => { resized.disconnect(); chart.destroy() }
  }, [])
  useEffect(() => {
    if (value === undefined || value < 0) return
    const now = Date.now() / 1000
    data[0].push(now)
    data[1].push(value)
    while (data[0][0]! < now - 900) data.forEach(d => d.shift())
    plot.current?.setData(data)
  }, [response])
  return <figure><figcaption>{name}</figcaption><div ref={container} /></figure>
}
