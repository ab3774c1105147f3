import { useRef, useState } from 'preact/hooks'
import {
  api,
  useApi,
  type Group,
  type GroupDetail,
  type List,
  type OffsetChange,
  type OffsetChanges,
  type RemovedMembers,
  type Topic,
  type TopicPartitions,
} from './api'
import { Badge, formatCount, PageHeader, Pending, pluralize, sumKnown, Tile } from './components'
import { FailedConnectors } from './connectors'
import { Diagnostics } from './findings'
import { Forecast } from './forecast'
import { Action, Input, Select, text } from './forms'
import { History } from './history'
import { lockGroupPrefix } from './locks'
import { PartitionsField, PositionFields, readPartitions, readPosition } from './positions'
import { link, queryString } from './router'
import { ShareGroup } from './sharegroups'
import { DataTable, PagedTable, type Column } from './table'
import { GroupTimeline } from './timeline'
import { DeleteMatching } from './unused'
import { send, type Write } from './write'

export const GroupState = ({ of }: { of: string }) => (
  <Badge kind={of === 'Stable' ? 'good' : of === 'Empty' || of === 'Dead' ? 'plain' : 'warn'}>
    {of || 'unknown'}
  </Badge>
)

const formatLag = (g: Group) => `${g.isLagUpperBound ? 'up to ' : ''}${formatCount(g.lag)}`

export const groupColumns: Column<Group>[] = [
  {
    title: 'Group',
    sort: 'name',
    class: 'wrap',
    render: g => <a href={link('groups', g.name)}>{g.name || '(no name)'}</a>,
  },
  { title: 'State', sort: 'state', render: g => <GroupState of={g.state} /> },
  {
    title: 'Type',
    optional: true,
    sort: 'type',
    value: g =>
      g.type +
      (g.protocol && g.protocol !== 'consumer' && g.protocol !== g.type ? `, ${g.protocol}` : ''),
  },
  {
    title: 'Coordinator',
    optional: true,
    sort: 'coordinator',
    render: g => <a href={link('brokers', String(g.coordinator))}>{g.coordinator}</a>,
  },
  { title: 'Members', optional: true, sort: 'members', numeric: true, value: g => g.memberCount },
  { title: 'Lag', sort: 'lag', numeric: true, render: formatLag },
]

export const Groups = () => (
  <>
    <PageHeader title="Groups">
      <DeleteMatching kind="group" />
    </PageHeader>
    <PagedTable<Group>
      label="Groups"
      url={api('groups')}
      rowKey={g => g.name}
      columns={groupColumns}
      empty="No consumer groups. Start a consumer with a group.id to create one."
    />
  </>
)

// maxAssignedTopics limits the topics in a member's row. The table of offsets has all of them.
const maxAssignedTopics = 10

export function formatAssignment(of: TopicPartitions[]) {
  const parts = of.slice(0, maxAssignedTopics).map(t => `${t.topic}: ${t.partitions.join(', ')}`)
  if (of.length > parts.length) parts.push(pluralize(of.length - parts.length, 'more topic'))
  return parts.join(' · ') || 'none'
}

export const describeNoMembers = (g: GroupDetail) =>
  g.memberCount < 0 ? 'The members are unknown.' : 'No active members.'

const topicsOf = (g: GroupDetail) => [...new Set(g.offsets.map(o => o.topic))]
const canRemoveMembers = (g: GroupDetail) => !g.name.startsWith(lockGroupPrefix)

// activeReason says why the group's offsets cannot be changed, or returns undefined.
function activeReason(g: GroupDetail) {
  const disconnected = g.disconnectedMembers?.length ?? 0,
    active = g.members.length - disconnected
  if (active > 0)
    return `The group has ${pluralize(active, 'active member')}. Stop its consumers first.`
  if (!disconnected) return
  const removal = canRemoveMembers(g) ? ', or press Remove disconnected members' : ''
  return `The group has ${pluralize(disconnected, 'disconnected member')}. Wait for the session timeout${removal}.`
}

// otherTopic is not a valid topic name.
const otherTopic = '*'

function TopicSearchField() {
  const [filter, setFilter] = useState('')
  const { data } = useApi<List<Topic>>(
    `${api('topics')}?${queryString({ filter, limit: '20' })}`,
    3600,
  )
  return (
    <>
      <Input
        label="Topic name"
        name="otherTopic"
        list="topic-names"
        required
        onInput={e => setFilter(e.currentTarget.value)}
      />
      <datalist id="topic-names">
        {data?.items.map(t => (
          <option value={t.name} />
        ))}
      </datalist>
    </>
  )
}

function ResetFields({ topics }: { topics: string[] }) {
  const [topic, setTopic] = useState(topics.length > 1 ? '' : (topics[0] ?? otherTopic))
  const options: [string, string][] = [
    ['', 'All topics of the group'],
    ...topics.map(t => [t, t] as [string, string]),
    [otherTopic, 'Another topic…'],
  ]
  return (
    <>
      <div class="row">
        <Select
          label="Topic"
          name="topic"
          options={options}
          value={topic}
          onInput={e => setTopic(e.currentTarget.value)}
        />
        {topic === otherTopic && <TopicSearchField />}
        {topic && <PartitionsField key="partitions" />}
      </div>
      <PositionFields
        label="Reset to"
        options={[
          ['oldest', 'Earliest'],
          ['newest', 'Latest'],
          ['time', 'A time'],
          ['offset', 'An offset'],
          ['shift', 'Shift by'],
        ]}
      />
    </>
  )
}

// byPartition returns a value of each row by topic and partition.
function byPartition<T extends { topic: string; partition: number }>(
  rows: T[],
  value: (row: T) => number,
) {
  const topics: Record<string, Record<number, number>> = Object.create(null) // A topic can be named __proto__.
  for (const row of rows) {
    const partitions = topics[row.topic] ?? {}
    partitions[row.partition] = value(row)
    topics[row.topic] = partitions
  }
  return topics
}

function ResetOffsets({ of: g }: { of: GroupDetail }) {
  // The confirmation commits the offsets that the preview showed, although the position may have moved.
  const previewed = useRef<OffsetChange[]>([])
  const previews = useRef(0)
  const request = (form: FormData, write: Write, dryRun = false) => {
    const to = readPosition(form),
      shiftBy = Number(form.get('shift'))
    if (!to && !shiftBy) throw new Error('Enter a number of offsets other than 0.')
    const topic = text(form, 'otherTopic') || text(form, 'topic')
    return write<OffsetChanges>('POST', api('groups', g.name, 'reset'), {
      topic,
      partitions: readPartitions(form),
      to,
      shiftBy,
      dryRun,
      previewed: dryRun ? undefined : byPartition(previewed.current, o => o.to),
      committed: dryRun ? undefined : byPartition(previewed.current, o => o.from),
    })
  }
  const preview = async (form: FormData) => {
    previews.current++
    const sequence = previews.current
    const { offsets } = await request(form, send, true)
    // Its dialog may have been closed, and another may be open.
    if (sequence === previews.current) previewed.current = offsets
    return offsets
  }
  return (
    <Action
      primary
      wide
      label="Reset offsets"
      disabledReason={activeReason(g)}
      preview={async form => (
        <DataTable
          label="New offsets"
          rows={await preview(form)}
          rowKey={o => `${o.topic}:${o.partition}`}
          empty="No offsets would change."
          columns={[
            { title: 'Topic', class: 'wrap', value: o => o.topic },
            { title: 'Partition', value: o => o.partition },
            { title: 'Current offset', optional: true, numeric: true, value: o => o.from },
            { title: 'New offset', numeric: true, value: o => o.to },
            {
              title: 'Effect',
              class: 'nowrap',
              value: o => o.to - o.from,
              render: o =>
                o.from < 0 ? (
                  'first commit'
                ) : o.to === o.from ? (
                  <span class="muted">none</span>
                ) : o.to < o.from ? (
                  `replay ${formatCount(o.from - o.to)}`
                ) : (
                  <span class="warn">skip {formatCount(o.to - o.from)}</span>
                ),
            },
          ]}
        />
      )}
      check={request}
      onSubmit={async (form, write) =>
        `Reset the offsets of ${pluralize((await request(form, write)).offsets.length, 'partition')}.`
      }
    >
      <ResetFields topics={topicsOf(g)} />
    </Action>
  )
}

const deleteGroup = (g: GroupDetail, write: Write) =>
  write('DELETE', api('groups', g.name), { committed: byPartition(g.offsets, o => o.committed) })

export const DeleteGroup = ({ of: g }: { of: GroupDetail }) => (
  <Action
    danger
    label="Delete group"
    disabledReason={activeReason(g)}
    confirmText={g.name || undefined}
    check={(_, write) => deleteGroup(g, write)}
    onSubmit={async (_, write) => {
      await deleteGroup(g, write)
      location.hash = link('groups')
      return `Deleted group ${g.name}.`
    }}
  >
    <p>
      {g.type === 'share'
        ? "The group's start offsets and acknowledgements are deleted. A consumer that joins later starts according to the group's share.auto.offset.reset."
        : "The group's committed offsets are deleted. A consumer that joins later starts according to its auto.offset.reset."}
    </p>
  </Action>
)

const RemoveDisconnected = ({ of: g }: { of: GroupDetail }) =>
  g.disconnectedMembers?.length && canRemoveMembers(g) ? (
    <Action
      label="Remove disconnected members"
      submitLabel="Remove"
      onSubmit={async (_, write) => {
        const url = api('groups', g.name, 'remove-members')
        const { members } = await write<RemovedMembers>('POST', url, {
          members: g.disconnectedMembers!.map(m => m.memberId),
        })
        return `Removed ${pluralize(members.length, 'member')}.`
      }}
    >
      <p>
        The partitions of {pluralize(g.disconnectedMembers.length, 'disconnected member')} are
        reassigned without waiting for the session timeout. A consumer that is still running
        rejoins.
      </p>
    </Action>
  ) : null

const StreamsTasks = ({ of: g }: { of: GroupDetail }) => (
  <>
    <h2>Tasks</h2>
    <DataTable
      label="Tasks"
      rows={g.members}
      rowKey={m => m.id}
      empty="No tasks are assigned."
      columns={[
        { title: 'Client ID', class: 'wrap', value: m => m.clientId },
        {
          title: 'Instance',
          optional: true,
          class: 'wrap',
          value: m => m.streams?.endpoint || m.streams?.processId || '',
        },
        {
          title: 'Active tasks',
          class: 'wrap',
          value: m => m.streams?.activeTasks.join(', ') || 'none',
        },
        {
          title: 'Standby tasks',
          optional: true,
          class: 'wrap',
          value: m => m.streams?.standbyTasks.join(', ') || 'none',
        },
      ]}
    />
  </>
)

function ConsumerGroup({ of: g }: { of: GroupDetail }) {
  const clients = new Map(g.members.map(m => [m.id, m.clientId])),
    memberLag = new Map<string, number>()
  for (const o of g.offsets)
    memberLag.set(o.member, sumKnown([memberLag.get(o.member) ?? 0, o.lag]))
  // A consumer that assigns a partition itself is no member.
  const unowned = g.memberCount < 0 ? 'unknown' : 'no member'
  const uncommitted = g.offsets.filter(o => o.committed < 0 && o.lag > 0).length
  return (
    <>
      <div class="tiles">
        <Tile
          name="Total lag"
          note={uncommitted > 0 && `${pluralize(uncommitted, 'partition')} without a commit`}
        >
          {formatLag(g)}
        </Tile>
        <Tile name="Members">{formatCount(g.memberCount)}</Tile>
        <Tile name="Topics" note={pluralize(g.offsets.length, 'partition')}>
          {formatCount(topicsOf(g).length)}
        </Tile>
        <Tile name="Type" note={g.assignor && `${g.assignor} assignor`}>
          {g.type}
        </Tile>
        <Tile name="Coordinator">
          <a href={link('brokers', String(g.coordinator))}>{g.coordinator}</a>
        </Tile>
      </div>
      <Forecast group={g.name} />
      {g.name && <GroupTimeline group={g.name} />}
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
                {m.clientId}{' '}
                {g.disconnectedMembers?.some(d => d.memberId === m.id) && (
                  <Badge kind="warn">Disconnected</Badge>
                )}
                <small>{m.groupInstanceId ? `Static member ${m.groupInstanceId}` : m.id}</small>
              </>
            ),
          },
          { title: 'Host', optional: true, value: m => m.host.replace(/^\//, '') },
          {
            title: 'Assignment',
            optional: true,
            class: 'wrap',
            value: m => formatAssignment(m.partitions),
            render: m => (
              <>
                {formatAssignment(m.partitions)}
                {m.target && <small>Target: {formatAssignment(m.target)}</small>}
              </>
            ),
          },
          { title: 'Lag', numeric: true, value: m => memberLag.get(m.id) ?? -1 },
        ]}
      />
      {g.type === 'streams' && <StreamsTasks of={g} />}
      <h2>Offsets</h2>
      <DataTable
        label="Offsets"
        rows={g.offsets}
        rowKey={o => `${o.topic}:${o.partition}`}
        empty="No committed offsets or assigned partitions."
        columns={[
          {
            title: 'Topic',
            class: 'wrap',
            value: o => o.topic,
            render: o => <a href={link('topics', o.topic)}>{o.topic}</a>,
          },
          { title: 'Partition', value: o => o.partition },
          {
            title: 'Consumer',
            optional: true,
            value: o => clients.get(o.member) ?? '',
            render: o => clients.get(o.member) ?? <span class="muted">{unowned}</span>,
          },
          {
            title: 'Committed offset',
            optional: true,
            numeric: true,
            value: o => o.committed,
            render: o =>
              o.committed < 0 ? <span class="muted">none</span> : formatCount(o.committed),
          },
          { title: 'High watermark', optional: true, numeric: true, value: o => o.highWatermark },
          { title: 'Lag', numeric: true, value: o => o.lag },
        ]}
      />
      {uncommitted > 0 && (
        <p class="muted">Without a committed offset, lag is counted from the start of the log.</p>
      )}
      {g.name && <History of={{ group: g.name }} />}
    </>
  )
}

export function GroupPage({ group }: { group: string }) {
  const response = useApi<GroupDetail>(api('groups', group), 3),
    g = response.data
  // A consumer whose topics do not exist may never create its group.
  const isAbsent = response.status === 404
  return (
    <>
      <PageHeader
        title={group || '(no name)'}
        parent={['Groups', link('groups')]}
        badge={g && <GroupState of={g.state} />}
      >
        {g && (
          <>
            <RemoveDisconnected of={g} />
            {g.type !== 'share' && <ResetOffsets of={g} />}
            <DeleteGroup of={g} />
          </>
        )}
      </PageHeader>
      <Pending of={response} />
      {group && <FailedConnectors group={group} />}
      {/* To the brokers' history, an empty name selects all groups. */}
      {group && (g || isAbsent) && <Diagnostics kind="groups" name={group} />}
      {g && (g.type === 'share' ? <ShareGroup of={g} /> : <ConsumerGroup of={g} />)}
      {group && isAbsent && <GroupTimeline group={group} isOptional />}
    </>
  )
}
