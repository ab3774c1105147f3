import { useCallback, useLayoutEffect, useState } from 'preact/hooks'
import type { CountTable, ErrorResponse, Message, Progress, SkippedOffsets } from './api_gen'
import { gaps, omissions, outages, useReport } from './reports'
import { encodeName } from './router'

// The response types are generated from the Go structs; see apitypes_test.go in package console.
export type * from './api_gen'

export const api = (...path: string[]) => `/api/v1/${path.map(encodeName).join('/')}`

// withBody returns the options of a read request, which is a POST if it has a JSON body.
export const withBody = (body?: string): RequestInit =>
  body ? { method: 'POST', headers: { 'Content-Type': 'application/json' }, body } : {}

export const get = <T>(url: string, signal?: AbortSignal, body?: string) =>
  request<T>(url, { signal, ...withBody(body) })

export class HttpError extends Error {
  constructor(
    message: string,
    readonly status: number,
    readonly body?: ErrorResponse, // Undefined if the response is not the console's.
  ) {
    super(message)
  }
}

export const request = async <T>(url: string, init: RequestInit): Promise<T> =>
  readJson(await fetch(url, init))

async function readJson<T>(response: Response): Promise<T> {
  if (response.status === 401) dispatchEvent(new Event('sessionexpired')) // Makes App reload the session.
  const text = await response.text()
  let body: T & ErrorResponse
  try {
    body = JSON.parse(text)
  } catch {
    throw new HttpError(text || response.statusText, response.status)
  }
  if (!response.ok)
    throw new HttpError(body.error ?? text, response.status, body.error ? body : undefined)
  return body
}

type StreamEvents = {
  records: Message[]
  progress: Progress
  skipped: SkippedOffsets
  position: object
  end: object
  counts: CountTable
  incomplete: string[]
}

// Gaps has the fields that any response has if it lacks data; see admin.Gap and admin.Cluster.Omit.
export type Gaps = { incomplete?: string[]; leftOut?: string[] }

// open returns the successful response of a streaming endpoint.
export async function open(url: string, signal: AbortSignal, body?: string): Promise<Response> {
  let response = await fetch(url, { signal, ...withBody(body) })
  // The broker may not have noticed yet that the caller's previous stream was canceled.
  for (let retries = 0; response.status === 503 && retries < 5; retries++) {
    await new Promise(resolve => setTimeout(resolve, 200))
    response = await fetch(url, { signal, ...withBody(body) })
  }
  if (!response.ok) await readJson(response) // It throws the error.
  return response
}

// stream dispatches server-sent events, with their IDs, until the response ends. It uses fetch because
// EventSource does not expose error responses.
export async function stream(
  url: string,
  signal: AbortSignal,
  on: { [E in keyof StreamEvents]?: (data: StreamEvents[E], id: string) => void },
  body?: string,
) {
  const response = await open(url, signal, body)
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader()
  for (let rest = ''; ; ) {
    const { done, value } = await reader.read()
    if (done) return
    const events = (rest + value).split('\n\n')
    rest = events.pop()!
    for (const e of events) {
      const [event, data, id = ''] = e.split('\n').map(line => line.slice(line.indexOf(' ') + 1))
      if (event === 'problem') throw new Error(JSON.parse(data!))
      on[event as keyof StreamEvents]?.(JSON.parse(data!), id)
    }
  }
}

// refreshAll reloads every useApi hook after a change. It does so twice, because a broker can apply
// a metadata change slightly after the controller has acknowledged it.
export function refreshAll() {
  dispatchEvent(new Event('changed')) // For views that do not use useApi.
  for (const delay of [0, 600]) setTimeout(() => dispatchEvent(new Event('refresh')), delay)
}

// retrySeconds is the longest delay before a request that failed for a transient reason is repeated.
const retrySeconds = 5

// pollTimeoutMs is well above the time within which a running server responds; see requestTimeout in web.go.
const pollTimeoutMs = 30_000

export type Polled<T> = {
  data?: T
  receivedAt?: number // When data arrived, in Unix milliseconds.
  error?: string
  status?: number // The HTTP status code of the error, if there is one.
  isOutage?: boolean // The error does not come from the console's server.
}

// useApi polls url while the tab is visible and whenever refresh is called. After an error it keeps
// the last successful response, unless the resource is gone or forbidden.
export function useApi<T>(url: string, seconds = 5): Polled<T & Gaps> & { refresh: () => void } {
  const [state, set] = useState<Polled<T & Gaps> & { url: string }>({ url })
  const current: Polled<T & Gaps> = state.url === url ? state : {}
  useReport(gaps, current.data?.incomplete)
  useReport(omissions, current.data?.leftOut)
  useReport(outages, current.isOutage ? (current.receivedAt ?? 0) : undefined)
  const [refreshCount, setRefreshCount] = useState(0)
  const refresh = useCallback(() => setRefreshCount(n => n + 1), [])
  useLayoutEffect(() => {
    // useEffect would delay the request until after the first paint.
    const controller = new AbortController()
    let timer = 0,
      delay = seconds
    const poll = async () => {
      delay = seconds
      try {
        const signal = AbortSignal.any([controller.signal, AbortSignal.timeout(pollTimeoutMs)])
        const data = await get<T & Gaps>(url, signal)
        set({ url, data, receivedAt: Date.now() })
      } catch (e) {
        if (controller.signal.aborted) return
        const status = e instanceof HttpError ? e.status : undefined
        if (!status || (status >= 500 && status !== 501)) delay = Math.min(seconds, retrySeconds)
        const isGone = status === 403 || status === 404
        set(last => ({
          ...(last.url === url && !isGone && last),
          url,
          error: errorMessage(e),
          status,
          // A server error without the console's JSON comes from a proxy.
          isOutage: !(e instanceof HttpError) || (!e.body && e.status >= 500),
        }))
      }
      schedulePoll()
    }
    const schedulePoll = () => {
      clearTimeout(timer)
      if (!document.hidden && !controller.signal.aborted)
        timer = window.setTimeout(poll, delay * 1000)
    }
    document.addEventListener('visibilitychange', schedulePoll)
    addEventListener('refresh', refresh)
    void poll()
    return () => {
      controller.abort()
      clearTimeout(timer)
      removeEventListener('refresh', refresh)
      document.removeEventListener('visibilitychange', schedulePoll)
    }
  }, [url, seconds, refresh, refreshCount])
  return { ...current, refresh }
}

export const errorMessage = (e: unknown) =>
  e instanceof TypeError || (e instanceof DOMException && e.name === 'TimeoutError')
    ? 'Cannot connect to the broker.'
    : e instanceof Error
      ? e.message
      : String(e)
