import { useContext } from 'preact/hooks'
import { api, useApi, type Connector, type ConnectorList, type ConnectorTask } from './api'
import { Badge, PageHeader, Pending, pluralize, SessionContext } from './components'
import { Action } from './forms'
import { link, queryString } from './router'
import { DataTable, Joined, PagedTable } from './table'
import { sentence, type Write } from './write'

const maxShown = 5

const isFailed = (s: { state: string }) => s.state === 'FAILED'

const stateKinds: { [state: string]: 'good' | 'bad' | 'plain' } = {
  RUNNING: 'good',
  FAILED: 'bad',
  PAUSED: 'plain',
  STOPPED: 'plain',
}

const StateBadge = ({ of }: { of: string }) => (
  <Badge kind={stateKinds[of] ?? 'warn'}>{of.charAt(0) + of.slice(1).toLowerCase()}</Badge>
)

// A connector stays RUNNING when its tasks fail, so the badge puts those first.
const ConnectorBadge = ({ of: c }: { of: Connector }) =>
  !isFailed(c) && c.tasks.some(isFailed) ? (
    <Badge kind="bad">{pluralize(c.tasks.filter(isFailed).length, 'task')} failed</Badge>
  ) : (
    <StateBadge of={c.state} />
  )

// failuresOf returns the connector, if it has failed, and its failed tasks.
const failuresOf = (c: Connector): (Omit<ConnectorTask, 'id'> & { id?: number })[] =>
  [c, ...c.tasks].filter(isFailed)

function TopicLinks({ of: c, limit = Infinity }: { of: Connector; limit?: number }) {
  if (!c.topics.length) return <>{c.hasUnknownTopics ? 'Unknown' : 'None yet'}</>
  return (
    <>
      <Joined of={c.topics.slice(0, limit).map(t => <a href={link('topics', t)}>{t}</a>)} />
      {c.topics.length > limit && ` and ${c.topics.length - limit} more`}
    </>
  )
}

export const Connectors = () => (
  <>
    <PageHeader title="Connectors" />
    <PagedTable<Connector>
      label="Connectors"
      url={api('connectors')}
      rowKey={c => c.name}
      empty="Kafka Connect has no connectors."
      columns={[
        {
          title: 'Connector',
          sort: 'name',
          class: 'wrap',
          render: c => <a href={link('connectors', c.name)}>{c.name}</a>,
        },
        { title: 'State', sort: 'state', render: c => <ConnectorBadge of={c} /> },
        { title: 'Type', optional: true, value: c => c.type },
        {
          title: 'Running tasks',
          numeric: true,
          optional: true,
          value: c => `${c.tasks.filter(t => t.state === 'RUNNING').length} of ${c.tasks.length}`,
        },
        {
          title: 'Topics',
          class: 'wrap',
          optional: true,
          render: c => <TopicLinks of={c} limit={maxShown} />,
        },
        { title: 'Error', class: 'wrap', value: c => failuresOf(c)[0]?.error ?? '' },
      ]}
    />
  </>
)

// Failure names a failed task, or a failed connector if it has no ID.
const Failure = ({ name, id, more = 0 }: { name: string; id?: number; more?: number }) => (
  <b>
    {id === undefined ? 'Connector' : `Task ${id} of connector`} {name} has failed
    {more > 0 && `, and ${pluralize(more, 'other task')} too`}
  </b>
)

function FailureList({ group }: { group?: string }) {
  const query = queryString({ failed: 'true', group: group ?? '', limit: String(maxShown) })
  const { data, error, status, isOutage } = useApi<ConnectorList>(`${api('connectors')}?${query}`)
  // The page itself reports an outage, and Kafka Connect is of no concern to a user who may not see it.
  if (isOutage || status === 403) return null
  if (error) return <p class="notice">The state of the connectors is unknown. {sentence(error)}</p>
  if (!data?.total) return null
  return (
    <ul class="findings" aria-label="Failed connectors">
      {data.items.map(c => {
        const [first, ...others] = failuresOf(c)
        return (
          <li key={c.name} class="bad">
            <a href={link('connectors', c.name)}>
              <Failure name={c.name} id={first?.id} more={others.length} />
            </a>
            <p>{first?.error}</p>
          </li>
        )
      })}
      {data.total > maxShown && (
        <li class="bad">
          <a href={`${link('connectors')}?sort=state`}>
            {pluralize(data.total - maxShown, 'more failed connector')}
          </a>
        </li>
      )}
    </ul>
  )
}

// FailedConnectors lists the connectors that have a failure: all of them, or the sink of a group.
export const FailedConnectors = ({ group }: { group?: string }) =>
  useContext(SessionContext)?.hasConnect ? <FailureList group={group} /> : null

const change =
  (name: string, action: string, message: string, body = {}) =>
  async (_: FormData, write: Write) => {
    await write('POST', api('connectors', name, action), body)
    return message
  }

const redelivery = 'A task continues from its committed offsets, so it can repeat some records.'

const ConnectorActions = ({ of: { name, state } }: { of: Connector }) => (
  <>
    <Action label="Restart" onSubmit={change(name, 'restart', `Restarted ${name}.`)}>
      <p>This restarts the connector and its failed tasks. {redelivery}</p>
    </Action>
    {state === 'PAUSED' || state === 'STOPPED' ? (
      <Action label="Resume" onSubmit={change(name, 'resume', `Resuming ${name}.`)}>
        <p>The tasks continue where they stopped. A failed task also needs a restart.</p>
      </Action>
    ) : (
      <Action label="Pause" onSubmit={change(name, 'pause', `Pausing ${name}.`)}>
        <p>
          The tasks copy nothing until you resume the connector. Data that expires at its source in
          the meantime is not copied.
        </p>
      </Action>
    )}
  </>
)

const TaskTable = ({ of: { name, tasks } }: { of: Connector }) => (
  <DataTable
    label="Tasks"
    rows={tasks}
    rowKey={t => t.id}
    empty="The connector has no tasks."
    columns={[
      { title: 'Task', value: t => t.id },
      { title: 'State', value: t => t.state, render: t => <StateBadge of={t.state} /> },
      { title: 'Worker', optional: true, value: t => t.worker },
      { title: 'Error', class: 'wrap', optional: true, value: t => t.error ?? '' },
      {
        title: 'Actions',
        class: 'row-actions',
        render: ({ id }) => (
          <Action
            quiet
            label="Restart"
            title={`Restart task ${id}`}
            onSubmit={change(name, 'restart', `Restarted task ${id}.`, { task: id })}
          >
            <p>{redelivery}</p>
          </Action>
        ),
      },
    ]}
  />
)

export function ConnectorPage({ name }: { name: string }) {
  const response = useApi<Connector>(api('connectors', name), 3),
    c = response.data
  // Tasks often fail together, for one reason.
  const failures = (c ? failuresOf(c) : []).filter(
    (f, i, all) => all.findIndex(other => other.error === f.error) === i,
  )
  return (
    <>
      <PageHeader
        title={name}
        parent={['Connectors', link('connectors')]}
        badge={c && <ConnectorBadge of={c} />}
      >
        {c && <ConnectorActions of={c} />}
      </PageHeader>
      <Pending of={response} />
      {failures.length > 0 && (
        <ul class="findings" aria-label="Failures">
          {failures.map(f => (
            <li key={f.id ?? -1} class="bad">
              <Failure name={name} id={f.id} />
              <p>{f.error}</p>
              {f.trace && (
                <details>
                  <summary>Stack trace</summary>
                  <pre class="stack-trace">{f.trace}</pre>
                </details>
              )}
            </li>
          ))}
        </ul>
      )}
      {c && (
        <>
          <dl class="panel">
            <dt>Class</dt>
            <dd>{`${c.class} (${c.type})`}</dd>
            <dt>Topics</dt>
            <dd>
              <TopicLinks of={c} />
            </dd>
            {c.group && (
              <>
                <dt>Group</dt>
                <dd>
                  <a href={link('groups', c.group)}>{c.group}</a>
                </dd>
              </>
            )}
          </dl>
          <h2>Tasks</h2>
          <TaskTable of={c} />
          <h2>Config</h2>
          <p class="muted">The console hides every value that could be a secret.</p>
          <DataTable
            label="Config"
            rows={Object.entries(c.config ?? {})}
            rowKey={([key]) => key}
            columns={[
              { title: 'Name', class: 'wrap', value: ([key]) => key },
              { title: 'Value', class: 'wrap', value: ([, value]) => value },
            ]}
          />
        </>
      )}
    </>
  )
}
