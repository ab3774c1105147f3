import { useCallback, useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks'
import {
  errorMessage,
  get,
  HttpError,
  stream,
  type Gaps,
  type Message,
  type Messages as Page,
  type Progress,
  type TopicDetail,
} from './api'
import { parseChoices, recordsPath } from './protobuf'
import { gaps, useReport } from './reports'
import { queryString } from './router'

// This file loads the rows of the record table.

// maxRows is the maximum number of records kept in the table.
export const maxRows = 2000

// maxUrlCursor is the length of the longest cursor that is sent in the URL, whose size proxies limit.
const maxUrlCursor = 1000
const reconnectMs = 1000

export type Results = {
  rows: Message[]
  next: string // The cursor at which the next page or a paused tail continues.
  busy: boolean
  isPaused?: boolean // The user has paused the tail. It is busy while it reads its records again.
  skipped: number // Offsets that a tail has not read.
  removed: number // Rows that have made room for later ones.
  progress?: Progress // That of all pages of a search.
  disconnected?: string // The reason why a tail is reconnecting.
  incomplete?: string[]
  error?: string
}

const noResults: Results = { rows: [], next: '', busy: true, skipped: 0, removed: 0 }

// addProgress adds the progress of a page to that of the earlier ones. Its total is what they have left.
function addProgress(page: Progress, earlier?: Progress): Progress {
  const total = Math.max(page.total, earlier?.total ?? 0)
  const searched = total - (page.total - page.searched)
  return { ...page, total, searched, found: page.found + (earlier?.found ?? 0) }
}

const countRemoved = (r: Results, added: Message[]): number =>
  r.removed + Math.max(r.rows.length + added.length - maxRows, 0)

// TailRange holds the cursors at which a tail has started and was paused. It outlasts a change of the
// filters or schemas, after which the tail reads its records again.
type TailRange = { start?: string; pausedAt?: string }

// useRecords reads records from an endpoint with the given query. load(cursor) continues after the rows.
// After a change, the rows stay until their replacements arrive, so that open ones keep the focus.
export function useRecords(
  { name: topic, id: topicId, partitions }: TopicDetail,
  endpoint: 'messages' | 'search' | 'query' | 'tail',
  params: { partition: string; [name: string]: string },
  isFiltered: boolean,
  protobuf: string,
) {
  const query = queryString(params)
  const range = useMemo<TailRange>(() => ({}), [topicId, endpoint, params.partition])
  const [results, set] = useState(noResults)
  useReport(gaps, results.incomplete)
  const active = useRef<AbortController | undefined>(undefined),
    latest = useRef(results)
  latest.current = results
  const load = useCallback(
    async (start = '', keepsRows = false) => {
      active.current?.abort()
      active.current = new AbortController()
      const { signal } = active.current
      const update = (change: (r: Results) => Partial<Results>) => {
        if (!signal.aborted) set(r => ({ ...r, ...change(r) }))
      }
      const append = (found: Message[]) =>
        update(r => ({
          rows: [...r.rows, ...found].slice(-maxRows),
          removed: countRemoved(r, found),
        }))
      const setGaps = (incomplete?: string[]) => update(() => ({ incomplete }))
      const request = (cursor: string, more = {}, endCursor = ''): [url: string, body: string] => {
        const cursors = { cursor, endCursor }
        const isLong = cursor.length + endCursor.length > maxUrlCursor
        const body = isLong ? JSON.stringify({ ...parseChoices(protobuf), ...cursors }) : protobuf
        const rest = queryString({ ...more, ...(!isLong && cursors) })
        return [`${recordsPath(topic, endpoint, body)}?${query}&${rest}`, body]
      }
      const search = () => {
        const earlier = start ? latest.current.progress : undefined
        const [url, body] = request(start)
        const progress = (page: Progress) =>
          update(() => ({ progress: addProgress(page, earlier), next: page.next }))
        return stream(url, signal, { records: append, incomplete: setGaps, progress }, body)
      }
      const tail = async () => {
        let cursor = start || range.start || '',
          hasEnded = false
        // A search also finds the records that have arrived during the pause.
        const end = range.pausedAt && (isFiltered ? 'newest' : range.pausedAt)
        const advance = (id: string, change?: (r: Results) => Partial<Results>) => {
          cursor = id
          range.start ??= id
          update(r => ({ ...change?.(r), next: id, disconnected: undefined }))
        }
        while (!signal.aborted) {
          const [url, body] = request(cursor, { limit: '200', topicId }, end)
          let disconnected = 'The broker closed the connection.'
          await stream(
            url,
            signal,
            {
              records: (found, id) =>
                advance(id, r => ({
                  rows: [...[...found].reverse(), ...r.rows].slice(0, maxRows),
                  removed: countRemoved(r, found),
                })),
              skipped: (s, id) => advance(id, r => ({ skipped: r.skipped + s.offsets })),
              position: (_, id) => advance(id),
              end: (_, id) => {
                advance(id)
                hasEnded = true
              },
              incomplete: setGaps,
            },
            body,
          ).catch(e => {
            if (e instanceof HttpError && e.status < 500) throw e
            disconnected = errorMessage(e)
          })
          if (hasEnded) return
          update(() => ({ disconnected, incomplete: undefined }))
          await new Promise(resolve => setTimeout(resolve, reconnectMs))
        }
      }
      const readPage = async () => {
        const [url, body] = request(start)
        const page = await get<Page & Gaps>(url, signal, body)
        if (start) append(page.records)
        else update(() => ({ rows: page.records }))
        update(() => ({ next: page.next, incomplete: page.incomplete }))
      }
      const isPaused = !!range.pausedAt
      set(r =>
        start
          ? { ...r, busy: true, isPaused, error: undefined }
          : { ...noResults, isPaused, rows: keepsRows && endpoint === 'messages' ? r.rows : [] },
      )
      await { search, query: search, tail, messages: readPage }
        [endpoint]()
        .catch(e => update(() => ({ error: errorMessage(e) })))
      update(() => ({ busy: false, disconnected: undefined }))
    },
    [topic, topicId, endpoint, query, isFiltered, protobuf, range],
  )
  useLayoutEffect(() => {
    const reload = () => {
      if (endpoint !== 'tail') void load('', true)
    }
    void load()
    addEventListener('changed', reload)
    return () => {
      removeEventListener('changed', reload)
      active.current?.abort()
    }
  }, [endpoint, load])

  // A table that had nothing to read shows the first records when they arrive. A search that has only
  // found no match is not repeated, because that could scan a busy topic without end.
  const ends = partitions.map(p => p.highWatermark).join(),
    loadedEnds = useRef(ends)
  const hasReadNothing =
    endpoint !== 'tail' &&
    !results.busy &&
    !results.error &&
    !results.rows.length &&
    (endpoint === 'messages' || results.progress?.total === 0)
  useLayoutEffect(() => {
    if (!hasReadNothing || loadedEnds.current === ends) return
    loadedEnds.current = ends
    void load()
  }, [hasReadNothing, ends, load])

  const stop = () => {
    active.current?.abort()
    set(r => ({ ...r, busy: false, disconnected: undefined }))
  }
  return {
    ...results,
    load,
    stop,
    pause: () => {
      range.pausedAt = latest.current.next || range.start
      stop()
    },
    resume: () => {
      range.pausedAt = undefined
      void load(latest.current.next)
    },
  }
}
