import { useState } from 'preact/hooks'
import { api, useApi, type Finding, type Findings, type Reader } from './api'
import { Badge, formatCount, pluralize, useHas, withLocalTimes } from './components'
import { link, queryString } from './router'

const isNote = (f: Finding) => !!f.isNote

// A reader's first fact is its line. The others are details.
export const firstFact = (r: Reader) => withLocalTimes(r.facts[0] ?? '')
const details = (r: Reader) => withLocalTimes(r.facts.slice(1).join('; '))

export const StateBadge = ({ of: r }: { of: Reader }) => (
  <Badge
    kind={r.isProblem ? 'warn' : ['caught up', 'reading'].includes(r.state) ? 'good' : 'plain'}
  >
    {r.state}
  </Badge>
)

// Remedy renders a reader's hint. For an open transaction, the console has a button instead.
function Remedy({ of: r }: { of: Reader }) {
  if (r.state !== 'held back') {
    const [sentence, command] = (r.hints?.[0] ?? '').split(/(?<=: )(?=minikafka )/)
    return sentence ? (
      <p class="muted">
        {withLocalTimes(sentence)}
        {command && <code>{command}</code>}
      </p>
    ) : null
  }
  const href = `${link('transactions')}?${queryString({ filter: r.transactionalId ?? '' })}`
  return (
    <p class="muted">
      If the producer will not finish its transaction, press Abort under{' '}
      <a href={href}>Transactions</a>. That discards its records.
    </p>
  )
}

// ReaderList renders the lines of `minikafka trace`, with links to the other pages that they concern. total can exceed
// the number of readers.
export function ReaderList({
  of: all,
  total,
  page,
}: {
  of: Reader[]
  total: number
  page?: 'topics' | 'groups'
}) {
  if (!all.length) return null
  return (
    <div class="finding-list">
      <ul class="findings" aria-label="Readers">
        {all.map(r => (
          <li key={`${r.topic} ${r.isGroup} ${r.name}`} class={r.isProblem ? 'warn' : 'note'}>
            <div class="reader">
              <StateBadge of={r} />{' '}
              {page !== 'groups' &&
                (r.isGroup ? <a href={link('groups', r.name)}>{r.name}</a> : <b>{r.name}</b>)}
              {!page && r.topic && ' in '}
              {page !== 'topics' && r.topic && <a href={link('topics', r.topic)}>{r.topic}</a>}
              {r.facts.length > 0 && `: ${firstFact(r)}`}
              <Remedy of={r} />
            </div>
            {r.facts.length > 1 && (
              <details class="facts muted">
                <summary>Details</summary>
                {details(r)}
              </details>
            )}
          </li>
        ))}
      </ul>
      {total > all.length && (
        <p class="more muted">
          <span>
            {pluralize(total - all.length, 'more reader')}
            {!page && ' with fewer records at risk'}. See the{' '}
            <a href={`${link('groups')}?sort=lag&order=desc`}>groups by lag</a>, or run{' '}
            <code>minikafka trace</code>.
          </span>
        </p>
      )}
    </div>
  )
}

// maxReaders limits the readers on a topic's page, whose tab lists all groups.
const maxReaders = 5

const problemsFirst = (readers: Reader[]) =>
  [...readers].sort((a, b) => Number(!!b.isProblem) - Number(!!a.isProblem))

// ActivityGaps says why findings or events may be missing.
export const ActivityGaps = ({ of }: { of?: string[] }) =>
  of?.length ? (
    <ul class="warnings muted gaps" aria-label="Gaps in the activity">
      {of.map(gap => (
        <li>{gap}</li>
      ))}
    </ul>
  ) : null

// ActivityUnavailable says why the response of an endpoint for the clients' activity is not shown. It
// renders nothing if the activity is available, or if the request has failed for another reason.
export const ActivityUnavailable = ({
  of,
}: {
  of: { data?: { disabledReason?: string }; status?: number }
}) =>
  of.status === 403 ? (
    <p class="panel muted">
      You may not see what the clients do. That requires the DESCRIBE permission on the cluster.
    </p>
  ) : of.data?.disabledReason ? (
    <p class="panel muted">
      The brokers do not record what their clients do, so this page cannot show it. To turn that on,
      start them with <code>minikafka.activity.enable=true</code>.
    </p>
  ) : null

// collapsedFindings is the number of findings that a list shows at first, unless more are warnings.
const collapsedFindings = 3

// FindingList renders findings with links to the other pages that they concern. A note shows only
// its problem until it is opened, except on a group's page. total can exceed the number of findings.
export function FindingList({
  label,
  of: all,
  total = all.length,
  page,
}: {
  label: string
  of: Finding[]
  total?: number
  page?: 'topics' | 'groups'
}) {
  const [isExpanded, setExpanded] = useState(false)
  if (!all.length) return null
  const collapsed = all.filter((f, i) => !isNote(f) || i < collapsedFindings)
  // A note must stay open when a number in its text changes.
  const keyOf = (f: Finding) =>
    JSON.stringify([f.problem.replace(/\d+/g, ''), f.group, f.topic, f.client])
  return (
    <div class="finding-list">
      <ul class="findings" aria-label={label}>
        {(isExpanded ? all : collapsed).map(f => (
          <li key={keyOf(f)} class={isNote(f) ? 'note' : 'warn'}>
            <details open={!isNote(f) || page === 'groups'}>
              <summary>
                {isNote(f) && <Badge kind="plain">note</Badge>} <b>{withLocalTimes(f.problem)}</b>
              </summary>
              <p>{withLocalTimes(f.cause)}</p>
              <p class="muted">Suggested fix: {withLocalTimes(f.remedy)}</p>
            </details>
            <div class="subjects">
              {f.group && page !== 'groups' && (
                <a href={link('groups', f.group)}>Group {f.group}</a>
              )}
              {f.topic && page !== 'topics' && (
                <a href={link('topics', f.topic)}>Topic {f.topic}</a>
              )}
            </div>
          </li>
        ))}
      </ul>
      {total > collapsed.length && (
        <p class="more muted">
          {all.length > collapsed.length && (
            <button
              type="button"
              class="quiet"
              aria-expanded={isExpanded}
              onClick={() => setExpanded(!isExpanded)}
            >
              {isExpanded ? 'Show fewer' : `Show ${all.length - collapsed.length} more`}
            </button>
          )}
          {total > all.length && (
            <span>
              <code>minikafka trace</code> prints {formatCount(total - all.length)} further
              findings.
            </span>
          )}
        </p>
      )}
    </div>
  )
}

// RecordFacts renders the facts about a topic's newest records. Each request reads the logs.
function RecordFacts({ topic }: { topic: string }) {
  const { data } = useApi<{ items: Finding[] }>(api('topics', topic, 'sample'), 60)
  return <FindingList label="Facts about the newest records" of={data?.items ?? []} page="topics" />
}

// Diagnostics renders the findings and the readers for a topic or group, which need not exist.
export function Diagnostics({ kind, name }: { kind: 'topics' | 'groups'; name: string }) {
  const { data, error, status, isOutage } = useApi<Findings>(api(kind, name, 'diagnostics'))
  const hasActivity = useHas('flow')
  if (error && status && status >= 500 && !isOutage)
    return <p class="notice">Failed to run the diagnostics: {error}</p>
  // The page itself reports a missing resource or permission.
  if (!data || status) return null
  return (
    <>
      <FindingList label="Diagnostics" of={data.findings} page={kind} />
      {kind === 'topics' && <RecordFacts topic={name} />}
      <ReaderList
        page={kind}
        of={data.topics.flatMap(t => problemsFirst(t.readers).slice(0, maxReaders))}
        total={data.topics.flatMap(t => t.readers).length}
      />
      {/* A group's timeline lists the same gaps. */}
      {kind === 'topics' && hasActivity && <ActivityGaps of={data.activityGaps} />}
    </>
  )
}
