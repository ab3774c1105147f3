import { useEffect, useRef, useState } from 'preact/hooks'
import { errorMessage, open, type ExportSummary } from './api'
import { bytes, ErrorMessage, formatTime, pluralize } from './components'
import { CancelButton, Checkbox, Dialog, Input, Select } from './forms'
import { recordsPath, useProtobuf } from './protobuf'
import { queryString } from './router'
import { sentence } from './write'

type Params = { [name: string]: string }

export const exportUrl = (topic: string, params: Params, protobuf = ''): string =>
  `${recordsPath(topic, 'export', protobuf)}?${queryString(params)}`

// maxSummaryBytes is the part at the end of an export in which its summary starts.
const maxSummaryBytes = 1 << 20

// download saves an export only if it is complete. A link would replace the console with an error response.
async function download(
  url: string,
  signal: AbortSignal,
  protobuf: string,
  onProgress: (received: number) => void,
): Promise<ExportSummary> {
  const response = await open(url, signal, protobuf)
  let received = 0
  const counter = new TransformStream<Uint8Array, Uint8Array>({
    transform(part, next) {
      received += part.length
      onProgress(received)
      next.enqueue(part)
    },
  })
  const all = await new Response(response.body!.pipeThrough(counter)).blob() // The browser spills it to disk.
  const end = new Uint8Array(await all.slice(-maxSummaryBytes).arrayBuffer())
  const line = end.subarray(end.lastIndexOf(10))
  const summary: ExportSummary = JSON.parse(new TextDecoder().decode(line))
  if (summary.error) throw new Error(summary.error)
  const a = document.createElement('a')
  a.href = URL.createObjectURL(all.slice(0, -line.length, response.headers.get('Content-Type')!))
  a.download = response.headers.get('Content-Disposition')!.replace(/.*filename=/, '')
  a.click()
  setTimeout(() => URL.revokeObjectURL(a.href), 60_000)
  return summary
}

// describeSelection names the parameters that select records.
export const describeSelection = (p: Params): string =>
  [
    p.latest && 'the latest record of each key',
    p.partition && `partition ${p.partition}`,
    p.from && `from offset ${p.from}`,
    p.q && `containing “${p.q}”`,
    p.key && `key ${p.key}`,
    p.header && `header ${p.header}`,
    p.field && `field ${p.field}`,
    p.since && `since ${formatTime(p.since)}`,
    p.until && `until ${formatTime(p.until)}`,
  ]
    .filter(Boolean)
    .join(', ') || 'the whole topic'

// ResultWarnings says which records a result lacks, and which of its columns may be misspelled.
export const ResultWarnings = ({ of }: { of?: string[] }) =>
  of ? (
    <p class="notice" role="status">
      {of.map(sentence).join(' ')}
    </p>
  ) : null

// ExportDialog downloads the records that params select. count says how many there are, as far as that is known.
export function ExportDialog(props: {
  topic: string
  params: Params
  count: string
  columns: string[] // The fields with which a CSV file starts out.
  onClose: () => void
}) {
  const { topic } = props
  const [format, setFormat] = useState('json')
  // The parameter decode. By default, only the filters apply to decoded records.
  const [decode, setDecode] = useState('')
  const [state, setState] = useState<{ received?: number; done?: ExportSummary; error?: string }>(
    {},
  )
  const active = useRef<AbortController | undefined>(undefined)
  useEffect(() => () => active.current?.abort(), [])
  const protobuf = useProtobuf(topic)
  const [sort, setSort] = useState(props.params.sort ?? '')
  const [select, setSelect] = useState(
    props.columns.length ? [...new Set(['@key', ...props.columns])].join() : '',
  )
  const params = { ...props.params, format, decode, sort, select: format === 'csv' ? select : '' }
  const start = (e: MouseEvent) => {
    e.preventDefault()
    if (state.received !== undefined) return
    active.current = new AbortController()
    setState({ received: 0 })
    const url = exportUrl(topic, { ...params, summary: 'true' }, protobuf)
    download(url, active.current.signal, protobuf, received => setState({ received })).then(
      done => setState({ done }),
      e => setState({ error: errorMessage(e) }),
    )
  }
  return (
    <Dialog title="Export records" onClose={props.onClose}>
      <div class="fields">
        <p>
          <b>{props.count}</b>: {describeSelection(params)}.
        </p>
        <p class="muted">Open and aborted transactions are excluded.</p>
        <Select
          label="Format"
          value={format}
          onInput={e => setFormat(e.currentTarget.value)}
          options={[
            ['json', 'JSON lines'],
            ['csv', 'CSV'],
            ['values', 'Raw values'],
            ['keys', 'Raw keys'],
          ]}
        />
        {format === 'csv' && (
          <Input
            label="Columns"
            value={select}
            onInput={e => setSelect(e.currentTarget.value)}
            placeholder="@topic,@partition,@offset,@time,@key,@value"
            hint="JSON fields, such as price.amount, and @header:NAME work too."
          />
        )}
        <Select
          label="Order"
          value={sort}
          onInput={e => setSort(e.currentTarget.value)}
          options={[
            ['', props.params.latest ? 'By key' : 'One partition after another'],
            ['time', 'Oldest timestamp first'],
          ]}
        />
        <Checkbox
          disabled={format === 'csv'}
          label="Decode with schemas"
          onChange={e => setDecode(e.currentTarget.checked ? 'true' : '')}
          checked={format === 'csv' ? decode !== 'false' : decode === 'true'}
        />
        <Checkbox
          label="Filter the raw bytes"
          onChange={e => setDecode(e.currentTarget.checked ? 'false' : '')}
          checked={decode === 'false'}
        />
        {state.received !== undefined && <p class="muted">Exporting… {bytes(state.received)}</p>}
        {state.done && <p role="status">Exported {pluralize(state.done.records, 'record')}.</p>}
        <ResultWarnings of={state.done?.warnings} />
        <ErrorMessage of={state.error} />
        <div class="buttons">
          <CancelButton label={state.received === undefined ? 'Close' : 'Cancel'} />
          <a class="button primary" href={exportUrl(topic, params)} download onClick={start}>
            Download
          </a>
        </div>
      </div>
    </Dialog>
  )
}
