import { useLayoutEffect, useState } from 'preact/hooks'

// API response types. See docs/guides/console.md and the Go packages admin and web for the fields.
export type LogDir = { path: string; bytes: number; total: number; usable: number; error?: string }
export type Broker = {
  id: number
  address: string
  rack: string | null
  leaderCount: number
  replicaCount: number
  logDirs: LogDir[]
  error?: string
}
export type Cluster = {
  id: string
  controller: number
  brokers: Broker[]
  topics: number
  partitions: number
  internalTopics: number
  internalPartitions: number
  health: Health
  readOnlyReason: string
}
export type Status = 'healthy' | 'degraded' | 'unknown' | 'unhealthy'
export type Health = {
  status: Status
  controller: number
  liveBrokers: number[]
  downBrokers: number[]
  offline: number
  underMinIsr: number
  underReplicated: number
  reassigning: number
  problems: {
    code: string
    severity: Status
    message: string
    remedy: string
    partitions?: number
    examples?: string[]
  }[]
}
export type Config = { name: string; value: string | null; source: string; sensitive?: boolean }
export type BrokerDetail = Broker & { configs: Config[] }
export type List<T> = { total: number; items: T[]; disabledReason?: string; warning?: string }
export type Topic = {
  name: string
  internal: boolean
  partitions: number
  replicationFactor: number
  offline: number
  underReplicated: number
  approxRecordCount: number
  bytes: number
}
export type Partition = {
  partition: number
  leader: number
  leaderEpoch: number
  replicas: number[]
  isr: number[]
  logStartOffset: number
  highWatermark: number
  lastStableOffset: number
  bytes: number
}
export type TopicDetail = {
  name: string
  id: string
  internal: boolean
  partitions: Partition[]
  configs: Config[]
}
export type Content = { size: number; text?: string; base64?: string }
export type Message = {
  partition: number
  offset: number
  timestamp: string
  key: Content | null
  value: Content | null
  headers: { name: string; value: Content | null }[]
  skippedHeaders?: number
  transaction?: string
  control?: string
  producerId: number
  error?: string
}
export type Messages = { records: Message[]; next: string }
export type Group = {
  name: string
  type: string
  protocol: string
  state: string
  coordinator: number
  memberCount: number
  lag: number
}
export type TopicPartitions = { topic: string; partitions: number[] }
export type StreamsMember = {
  processId: string
  endpoint: string
  activeTasks: string[]
  standbyTasks: string[]
}
export type Member = {
  id: string
  groupInstanceId: string | null
  clientId: string
  host: string
  partitions: TopicPartitions[]
  target?: TopicPartitions[]
  streams?: StreamsMember
}
export type GroupOffset = {
  topic: string
  partition: number
  committed: number
  logStartOffset: number
  highWatermark: number
  lastStableOffset: number
  lag: number
  member: string
}
export type GroupDetail = Group & { assignor: string; members: Member[]; offsets: GroupOffset[] }
export type LockMember = { id: string; clientId: string; host: string }
export type Lock = {
  name: string
  token: number
  value: string
  holder: LockMember | null
  waiters: LockMember[]
}
export type OffsetChange = { topic: string; partition: number; from: number; to: number }
export type OffsetChanges = { offsets: OffsetChange[]; done: boolean }
export type Session = { user: string; login: boolean; deniedReason: string; readOnlyReason: string }
export type Connection = {
  clientId: string
  software: string
  address: string
  principal: string
  listener: string
  since: string
  requests: number
}
export type User = { name: string; mechanisms: string[] }
export type Acl = {
  principal: string
  permissionType: 'allow' | 'deny'
  operation: string
  resourceType: string
  resourceName: string
  patternType: 'literal' | 'prefixed'
  host: string
}
export type Quota = {
  entity: { [kind: string]: string | null }
  limits: { [name: string]: number | null }
}
export type Findings = { findings: { problem: string; cause: string; remedy: string }[] }

export const api = (...path: string[]) => '/api/v1/' + path.map(encodeURIComponent).join('/')

export const get = <T>(url: string, signal?: AbortSignal) => request<T>(url, { signal })

// mutate sends a write request with an optional JSON body.
export const mutate = <T>(
  method: 'POST' | 'PUT' | 'PATCH' | 'DELETE',
  url: string,
  body?: object,
) =>
  request<T>(url, {
    method,
    headers: { 'Content-Type': 'application/json' },
    body: body && JSON.stringify(body),
  })

class HttpError extends Error {
  constructor(
    message: string,
    readonly status: number,
  ) {
    super(message)
  }
}

async function request<T>(url: string, init: RequestInit): Promise<T> {
  const response = await fetch(url, init)
  if (response.status === 401) dispatchEvent(new Event('sessionexpired')) // Makes App reload the session.
  const text = await response.text()
  let body
  try {
    body = JSON.parse(text)
  } catch {
    throw new HttpError(text || response.statusText, response.status)
  }
  if (!response.ok) throw new HttpError(body.error, response.status)
  return body
}

export type Progress = {
  searched: number
  total: number
  found: number
  done: boolean
  next: string
}

// stream dispatches server-sent events until the response ends. It uses fetch because EventSource
// does not expose error responses.
export async function stream(
  url: string,
  signal: AbortSignal,
  on: { [event: string]: (data: any) => void },
) {
  let response = await fetch(url, { signal })
  // The broker may not have noticed yet that the caller's previous stream was canceled.
  for (let retries = 0; response.status === 503 && retries < 5; retries++) {
    await new Promise(resolve => setTimeout(resolve, 200))
    response = await fetch(url, { signal })
  }
  if (!response.ok) throw new Error((await response.json()).error)
  const reader = response.body!.pipeThrough(new TextDecoderStream()).getReader()
  for (let rest = ''; ; ) {
    const { done, value } = await reader.read()
    if (done) return
    const events = (rest + value).split('\n\n')
    rest = events.pop()!
    for (const e of events) {
      const [event, data] = e.split('\n').map(line => line.slice(line.indexOf(' ') + 1))
      if (event === 'problem') throw new Error(JSON.parse(data!))
      on[event!]?.(JSON.parse(data!))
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

// useApi polls url while the tab is visible and whenever refresh is called. After an error it keeps
// the last successful response, and status is the HTTP status code if there is one.
export function useApi<T>(
  url: string,
  seconds = 5,
): { data?: T; error?: string; status?: number; refresh: () => void } {
  const [state, set] = useState<{ url: string; data?: T; error?: string; status?: number }>({ url })
  const [refreshCount, setRefreshCount] = useState(0)
  const refresh = () => setRefreshCount(n => n + 1)
  useLayoutEffect(() => {
    // useEffect would delay the request until after the first paint.
    const controller = new AbortController()
    let timer = 0,
      delay = seconds
    const poll = async () => {
      delay = seconds
      try {
        const data = await get<T>(url, controller.signal)
        set({ url, data })
      } catch (e) {
        if (controller.signal.aborted) return
        if (!(e instanceof HttpError) || e.status >= 500) delay = Math.min(seconds, retrySeconds)
        set(last => ({
          url,
          data: last.url === url ? last.data : undefined,
          error: errorMessage(e),
          status: e instanceof HttpError ? e.status : undefined,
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
  }, [url, seconds, refreshCount])
  return { ...(state.url === url ? state : {}), refresh }
}

export const errorMessage = (e: unknown) =>
  e instanceof TypeError
    ? 'Cannot connect to the broker.'
    : e instanceof Error
      ? e.message
      : String(e)
