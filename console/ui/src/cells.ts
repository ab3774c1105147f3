import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { errorMessage, get, type Cell, type Cells, type Message, type TopicDetail } from './api'
import { recordsPath } from './protobuf'
import { queryString } from './router'

// This file asks the broker for the cells of the table's rows, and for the outcome of their open
// transactions. The page evaluates no path, so its columns agree with filters, counts and CSV.

// maxBatchRows limits the rows of a request. The paths of that many rows are suggested.
const maxBatchRows = 100
const maxSuggestions = 60

export type RowCells = {
  cells: Map<string, Cell> // By column.
  // select lists the columns that were read. A cell can depend on the others, as a.b does on "a.b".
  select: string
  paths?: string[]
  transaction?: string
  error?: string // The reason why the empty cells are unknown.
  end: number // The end of the partition, as far as it was known when the row was read.
}

type Request = {
  topic: TopicDetail
  rows: Message[]
  columns: string[]
  wantsPaths: boolean
  schemaContext: string
  protobuf: string
  // onSplit receives the columns if one of them was a list.
  onSplit: (columns: string[]) => void
}

const positionOf = (m: { partition: number; offset: number }) => `${m.partition}:${m.offset}`

// partitionEnds returns the offset of each partition below which all markers are known to be written.
// A tail receives a marker before the topic is polled again.
function partitionEnds({ topic, rows }: Request) {
  const ends = new Map(topic.partitions.map(p => [p.partition, p.highWatermark]))
  for (const m of rows) {
    if (m.control) ends.set(m.partition, Math.max(ends.get(m.partition) ?? 0, m.offset + 1))
  }
  return ends
}

async function readCells(batch: Message[], request: Request) {
  const { topic, columns, wantsPaths, schemaContext, protobuf } = request
  const query = queryString({
    at: batch.map(positionOf).join(),
    paths: wantsPaths ? 'true' : '',
    schemaContext,
  })
  const select = new URLSearchParams(columns.map(column => ['select', column]))
  const url = `${recordsPath(topic.name, 'cells', protobuf)}?${query}&${select}`
  return get<Cells>(url, undefined, protobuf)
}

// useCells reads what the rows lack, one batch at a time. After a failure, it waits for other columns
// or for the next poll of the topic.
export function useCells(request: Request) {
  const { topic, columns, wantsPaths } = request
  const [known] = useState(() => new WeakMap<Message, RowCells>())
  const [last, setLast] = useState<{ topic?: TopicDetail; select?: string; error?: string }>({})
  const isReading = useRef(false),
    latest = useRef(request)
  latest.current = request
  const select = JSON.stringify(columns),
    ends = partitionEnds(request)
  const records = request.rows.filter(m => !m.control && !m.error)
  const sample = wantsPaths ? records.slice(0, maxBatchRows) : []
  const isStale = (m: Message, index: number) => {
    const row = known.get(m)
    const isOpen = (row?.transaction ?? m.transaction) === 'open'
    return (
      (columns.length > 0 && row?.select !== select) ||
      (index < sample.length && !row?.paths) ||
      (isOpen && (!row || row.end < (ends.get(m.partition) ?? 0)))
    )
  }
  const batch = records.filter(isStale).slice(0, maxBatchRows)
  const store = (response: Cells) => {
    const found = new Map(response.records.map(r => [positionOf(r), r]))
    for (const m of batch) {
      const read = found.get(positionOf(m)),
        earlier = known.get(m)
      const record = read?.timestamp === m.timestamp ? read : undefined
      const cells = new Map(earlier?.cells)
      for (const [i, column] of response.columns.entries())
        cells.set(column, record?.cells[i] ?? cells.get(column) ?? { text: null })
      known.set(m, {
        cells,
        select,
        paths: wantsPaths ? (record?.paths ?? []) : earlier?.paths,
        transaction: record?.transaction ?? earlier?.transaction,
        error: record ? record.error : 'This record has been deleted.',
        end: record ? (ends.get(m.partition) ?? 0) : Infinity,
      })
    }
    const isCurrent = JSON.stringify(latest.current.columns) === select
    if (isCurrent && JSON.stringify(response.columns) !== select)
      latest.current.onSplit(response.columns)
  }
  const error = batch.length > 0 && last.select === select ? last.error : undefined
  useLayoutEffect(() => {
    if (isReading.current || !batch.length || (error && last.topic === topic)) return
    isReading.current = true
    void readCells(batch, request)
      .then(store)
      .then(() => undefined, errorMessage)
      .then(error => {
        isReading.current = false
        setLast({ topic, select, error })
      })
  })
  const listed = sample.flatMap(m => known.get(m)?.paths ?? [])
  const isListed = listed.length > 0 || sample.every(m => known.get(m)?.paths)
  return {
    of: (m: Message) => known.get(m),
    paths: isListed ? [...new Set(listed)].slice(0, maxSuggestions) : undefined,
    // pathsError is the reason why the paths of some rows are unknown.
    pathsError: sample.map(m => known.get(m)?.error).find(Boolean),
    error,
  }
}
