import {
  api,
  useApi,
  type GroupDetail,
  type GroupOffset,
  type ShareDelivery,
  type SharePartition,
} from './api'
import { formatCount, formatTime, Pending, pluralize, Tile, useHas } from './components'
import { Forecast } from './forecast'
import { describeNoMembers, formatAssignment } from './groups'
import { link } from './router'
import { DataTable, type Column } from './table'
import { GroupTimeline } from './timeline'

type Counter = Exclude<
  keyof SharePartition,
  'topic' | 'partition' | 'startOffset' | 'countedSinceMs' | 'faults'
>

const partitionKey = (p: { topic: string; partition: number }) => `${p.topic}:${p.partition}`

export function ShareGroup({ of: g }: { of: GroupDetail }) {
  const response = useApi<ShareDelivery>(api('groups', g.name, 'delivery'), 3),
    delivery = response.data
  const hasCounts = useHas('deliveryCounts')
  const partitions = delivery?.partitions ?? [],
    loaded = new Map(partitions.map(p => [partitionKey(p), p]))
  const configs = Object.entries(delivery?.configs ?? {}),
    deadLetterTopic = delivery?.configs['errors.deadletterqueue.topic.name']
  // Counts are -1, which is shown as unknown, while no leader has loaded the share partition or
  // a broker does not respond.
  const total = (counter: Counter) =>
    partitions.length && !delivery?.incomplete
      ? partitions.reduce((sum, p) => sum + p[counter], 0)
      : -1
  const note = (counter: Counter, text: string) =>
    total(counter) > 0 && `${formatCount(total(counter))} ${text}`
  // Each partition starts to count when its leader loads it. All counts cover the time from the last of those.
  const since =
    partitions.length > 0 &&
    `since ${formatTime(Math.max(...partitions.map(p => p.countedSinceMs)))}`
  const column = (title: string, counter: Counter): Column<GroupOffset> => ({
    title,
    numeric: true,
    value: o => loaded.get(partitionKey(o))?.[counter] ?? -1,
  })
  return (
    <>
      {response.error && <Pending of={response} />}
      <div class="tiles">
        <Tile name="Total lag" note={pluralize(g.offsets.length, 'partition')}>
          {formatCount(g.lag)}
        </Tile>
        {hasCounts && (
          <>
            <Tile name="In flight" note={note('awaitingRedelivery', 'awaiting redelivery')}>
              {formatCount(total('acquired'))}
            </Tile>
            <Tile
              name="Redelivered"
              note={[since, note('lockExpired', 'with an expired lock')].filter(Boolean).join(', ')}
            >
              {formatCount(total('redelivered'))}
            </Tile>
            <Tile
              name="Dead-lettered"
              note={
                deadLetterTopic ? (
                  <>
                    <a href={link('topics', deadLetterTopic)}>{deadLetterTopic}</a>{' '}
                    {note('awaitingDeadLetter', 'pending')}
                  </>
                ) : (
                  configs.length > 0 && 'No dead-letter topic'
                )
              }
            >
              {formatCount(total('deadLettered'))}
            </Tile>
          </>
        )}
        <Tile name="Members" note="share group">
          {formatCount(g.memberCount)}
        </Tile>
        <Tile name="Coordinator">
          <a href={link('brokers', String(g.coordinator))}>{g.coordinator}</a>
        </Tile>
      </div>
      <Forecast group={g.name} />
      <GroupTimeline group={g.name} />
      <h2>Members</h2>
      <DataTable
        label="Members"
        rows={g.members}
        rowKey={m => m.id}
        empty={describeNoMembers(g)}
        columns={[
          {
            title: 'Client ID',
            class: 'wrap',
            value: m => m.clientId,
            render: m => (
              <>
                {m.clientId}
                <small>{m.id}</small>
              </>
            ),
          },
          { title: 'Host', value: m => m.host.replace(/^\//, '') },
          { title: 'Assignment', class: 'wrap', value: m => formatAssignment(m.partitions) },
        ]}
      />
      <h2>Partitions</h2>
      <DataTable
        label="Partitions"
        rows={g.offsets}
        rowKey={partitionKey}
        empty="The group has not consumed any partition."
        columns={[
          {
            title: 'Topic',
            class: 'wrap',
            value: o => o.topic,
            render: o => <a href={link('topics', o.topic)}>{o.topic}</a>,
          },
          { title: 'Partition', value: o => o.partition },
          {
            title: 'Start offset',
            numeric: true,
            value: o => loaded.get(partitionKey(o))?.startOffset ?? o.committed,
          },
          { title: 'Lag', numeric: true, value: o => o.lag },
          ...(hasCounts
            ? [
                column('In flight', 'acquired'),
                column('Accepted', 'accepted'),
                column('Redelivered', 'redelivered'),
                column('Rejected', 'rejected'),
                column('Out of attempts', 'limitReached'),
                column('Dead-lettered', 'deadLettered'),
              ]
            : []),
        ]}
      />
      <p class="muted" hidden={!hasCounts}>
        {since && `The counts cover the time ${since}. `}A partition's counts restart when its
        leader changes, or when the group has had no connected member.
      </p>
      {configs.length > 0 && (
        <>
          <h2>Configs</h2>
          <DataTable
            label="Configs"
            rows={configs.sort()}
            rowKey={c => c[0]}
            empty="No configs."
            columns={[
              { title: 'Name', class: 'wrap', value: c => c[0] },
              { title: 'Value', class: 'wrap', value: c => c[1] },
            ]}
          />
        </>
      )}
    </>
  )
}
