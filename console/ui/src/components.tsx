import { createContext, type ComponentChildren } from 'preact'
import { useContext, useEffect, useRef } from 'preact/hooks'
import type { Polled, Session } from './api'
import { gaps, omissions, useReported } from './reports'
import { link } from './router'

const numberFormat = new Intl.NumberFormat('en')

// formatCount adds thousands separators. Negative values mean unknown and render as a dash.
export const formatCount = (n: number) => (n < 0 ? '–' : numberFormat.format(n))

// sumKnown returns the sum of values, or -1 if any of them is unknown.
export const sumKnown = (values: number[]) =>
  values.some(n => n < 0) ? -1 : values.reduce((sum, n) => sum + n, 0)

export const pluralize = (n: number, noun: string) =>
  `${formatCount(n)} ${noun}${n === 1 ? '' : 's'}`

export function bytes(n: number): string {
  if (n < 0) return '–'
  let unit = 0
  for (; n >= 1024 && unit < 5; unit++) n /= 1024
  return `${unit && n < 10 ? n.toFixed(1) : Math.round(n)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][unit]}`
}

// formatDuration formats milliseconds in the largest unit that fits, such as "1.5 h".
export function formatDuration(ms: number): string {
  if (ms < 0) return '–'
  const [size, unit] = (
    [
      [86_400_000, 'd'],
      [3_600_000, 'h'],
      [60_000, 'min'],
      [1000, 's'],
    ] as const
  ).find(([size]) => ms >= size) ?? [1, 'ms']
  return `${numberFormat.format(Number((ms / size).toFixed(ms < 1 ? 2 : 1)))} ${unit}`
}

const timeFormat = new Intl.DateTimeFormat('sv', { dateStyle: 'short', timeStyle: 'medium' })

// formatTime formats an RFC 3339 time or Unix milliseconds as YYYY-MM-DD HH:MM:SS in local time.
// It returns a dash for an invalid time, such as an out-of-range timestamp from a producer.
export function formatTime(time: string | number): string {
  const date = new Date(time)
  return Number.isNaN(date.getTime()) ? '–' : timeFormat.format(date)
}

// withLocalTimes converts the UTC times in a sentence of the server. The preposition tells them from the parts of a
// name or command.
export const withLocalTimes = (text: string) =>
  text.replace(/(?<=\b(?:at|since|until) )\d{4}-\d\d-\d\dT[\d:]{8}Z/g, time => formatTime(time))

// SessionContext holds the caller's session. It is undefined until the session has loaded.
export const SessionContext = createContext<Session | undefined>(undefined)

// useHas reports whether the cluster can tell the console about a feature; see absentFeatures in remote.go.
export const useHas = (feature: string): boolean =>
  !useContext(SessionContext)?.absent?.includes(feature)

// ifPresent returns a component that renders nothing if the feature is absent.
export const ifPresent =
  <P extends object>(feature: string, Component: (props: P) => ComponentChildren) =>
  (props: P) =>
    useHas(feature) && <Component {...props} />

// ErrorMessage scrolls into view if reveal is set, as an error in a tall dialog must.
export function ErrorMessage({ of, reveal }: { of?: string; reveal?: boolean }) {
  const element = useRef<HTMLParagraphElement>(null)
  useEffect(() => {
    if (reveal) element.current?.scrollIntoView({ block: 'nearest' })
  }, [of, reveal])
  return of ? (
    <p ref={element} class="failure" role="alert">
      {of}
    </p>
  ) : null
}

// IncompleteNotice lists the data that the current page lacks.
export function IncompleteNotice() {
  const messages = [...new Set(useReported(gaps).flat())].sort()
  return messages.length ? (
    <div class="notice incomplete" role="status">
      <b>This page is incomplete.</b> A dash marks an unknown value. See the{' '}
      <a href={link()}>cluster's health</a>.
      <ul>
        {messages.map(m => (
          <li key={m}>{m}</li>
        ))}
      </ul>
    </div>
  ) : null
}

const capitalize = (text: string) => text.charAt(0).toUpperCase() + text.slice(1)

// OmissionNotice names the data that the cluster does not support or permit. That is no fault.
export function OmissionNotice() {
  const lines = [...new Set(useReported(omissions).flat())].sort()
  return lines.length ? (
    <p class="left-out muted">{lines.map(line => `${capitalize(line)}.`).join(' ')}</p>
  ) : null
}

// declineReason returns a sentence if the cluster does not support or permit a request.
function declineReason({ status, error = '' }: Polled<unknown>) {
  if (status === 501) return `${capitalize(error)}.`
  const [code, resource] = /^(\w+)_AUTHORIZATION_FAILED/.exec(error) ?? []
  const name = resource?.toLowerCase().replace('_id', ' ID')
  return code && `The ACLs of the ${name} do not permit you to see this (${code}).`
}

// Pending renders a request's error, or a placeholder until its first response arrives. OutageNotice reports an
// outage once for the whole page.
export const Pending = ({ of }: { of: Polled<unknown> }) =>
  of.isOutage ? null : declineReason(of) ? (
    <p class="empty">{declineReason(of)}</p>
  ) : of.error ? (
    <ErrorMessage
      of={
        of.data && of.receivedAt
          ? `${of.error} (The data below is from ${formatTime(of.receivedAt)}.)`
          : of.error
      }
    />
  ) : of.data ? null : (
    <p class="loading" role="status">
      Loading…
    </p>
  )

export const Empty = ({ children }: { children: ComponentChildren }) => (
  <p class="empty">{children}</p>
)

export const Badge = ({
  kind,
  children,
}: {
  kind: 'good' | 'bad' | 'warn' | 'plain'
  children: ComponentChildren
}) => <span class={`badge ${kind}`}>{children}</span>

// Tile shows one headline number. Place tiles in <div class="tiles">.
export const Tile = ({
  name,
  bad,
  note,
  children,
}: {
  name: string
  bad?: boolean
  note?: ComponentChildren
  children: ComponentChildren
}) => (
  <div class={bad ? 'tile bad' : 'tile'}>
    <span>{name}</span>
    <strong>{children}</strong>
    {note && <small>{note}</small>}
  </div>
)

// PageHeader renders the page title and the action bar, whose buttons are the children. parent is
// the title and link of the list that the page belongs to.
export const PageHeader = ({
  title,
  badge,
  parent,
  children,
}: {
  title: string
  badge?: ComponentChildren
  parent?: [string, string]
  children?: ComponentChildren
}) => (
  <div class="page-header">
    <div>
      {parent && (
        <a class="breadcrumb" href={parent[1]}>
          {parent[0]}
        </a>
      )}
      <div class="title">
        <h1>{title}</h1>
        {badge}
      </div>
    </div>
    {children && <div class="actions">{children}</div>}
  </div>
)

// Tabs links the subpages of a resource. Each tab is a title and a link.
export const Tabs = ({ of, current }: { of: [string, string][]; current: string }) => (
  <nav class="tabs" aria-label="Sections">
    {of.map(([title, href]) => (
      <a key={href} href={href} aria-current={href === current ? 'page' : undefined}>
        {title}
      </a>
    ))}
  </nav>
)
