import { useRef } from 'preact/hooks'
import {
  api,
  useApi,
  type Group,
  type Partition,
  type Topic,
  type TopicDetail,
  type TopicGroups,
} from './api'
import {
  Badge,
  bytes,
  formatCount,
  PageHeader,
  Pending,
  pluralize,
  sumKnown,
  Tabs,
  Tile,
} from './components'
import { ConfigTable } from './configs'
import { Diagnostics } from './findings'
import { Checkbox, Menu, Select } from './forms'
import { Generate } from './generate'
import { groupColumns } from './groups'
import { History } from './history'
import { Messages } from './messages'
import { Produce } from './produce'
import { link, useQuery } from './router'
import { DataTable, Joined, PagedTable } from './table'
import {
  AddPartitions,
  ChangeReplication,
  CreateTopic,
  DeleteRecords,
  DeleteTopic,
  ElectLeaders,
  replicationFactor,
} from './topicactions'
import { DeleteMatching, GroupsOfTopic, LastWrite } from './unused'

const idleOptions: [string, string][] = [
  ['', 'Any time'],
  ['1h', '1 hour'],
  ['1d', '1 day'],
  ['7d', '7 days'],
  ['30d', '30 days'],
  ['90d', '90 days'],
]

// groupsPollSeconds is long, because the server describes every group.
const groupsPollSeconds = 30

export function Topics() {
  const [query, setQuery] = useQuery({ internal: '', idle: '' })
  const groups = useApi<TopicGroups>(api('topic-groups'), groupsPollSeconds)
  return (
    <>
      <PageHeader title="Topics">
        <DeleteMatching kind="topic" />
        <CreateTopic />
      </PageHeader>
      <PagedTable<Topic>
        label="Topics"
        url={api('topics')}
        params={{ ...query, lastWrite: 'true' }}
        rowKey={t => t.name}
        empty={query.idle ? 'No topic is known to be idle for that long.' : 'No topics yet.'}
        columns={[
          {
            title: 'Topic',
            sort: 'name',
            class: 'wrap',
            render: t => (
              <>
                <a href={link('topics', t.name)}>{t.name}</a>{' '}
                {t.internal && <Badge kind="plain">internal</Badge>}
              </>
            ),
          },
          {
            title: 'Partitions',
            optional: true,
            sort: 'partitions',
            numeric: true,
            value: t => t.partitions,
          },
          {
            title: 'Replication factor',
            optional: true,
            sort: 'replicationFactor',
            numeric: true,
            value: t => t.replicationFactor,
          },
          {
            title: 'Records (approx.)',
            optional: true,
            sort: 'records',
            numeric: true,
            value: t => t.approxRecordCount,
          },
          { title: 'Size', sort: 'bytes', numeric: true, render: t => bytes(t.bytes) },
          {
            title: 'Last write',
            optional: true,
            sort: 'lastWrite',
            class: 'nowrap',
            render: t => <LastWrite of={t} />,
          },
          {
            title: 'Groups',
            optional: true,
            class: 'wrap',
            render: t => <GroupsOfTopic topic={t.name} of={groups.data} />,
          },
          {
            title: 'State',
            sort: 'problems',
            numeric: true,
            render: t =>
              t.offline ? (
                <Badge kind="bad">{t.offline} offline</Badge>
              ) : t.unavailable ? (
                <span title={t.unavailableReason}>
                  <Badge kind="bad">{t.unavailable} unavailable</Badge>
                </span>
              ) : t.unresponsive ? (
                <Badge kind="warn">{t.unresponsive} not responding</Badge>
              ) : t.restoring ? (
                <Badge kind="warn">restore incomplete</Badge>
              ) : t.underReplicated ? (
                <Badge kind="warn">{t.underReplicated} under-replicated</Badge>
              ) : (
                <Badge kind="good">in sync</Badge>
              ),
          },
        ]}
      >
        <Select
          label="Idle for"
          options={idleOptions}
          value={query.idle}
          onInput={e => setQuery({ idle: e.currentTarget.value })}
        />
        <Checkbox
          label="Show internal topics"
          checked={!!query.internal}
          onChange={e => setQuery({ internal: e.currentTarget.checked ? 'true' : '' })}
        />
      </PagedTable>
      {query.idle && (
        <p class="muted">
          The last write is the highest timestamp, so a topic that receives old records looks idle.
          A topic whose last write is unknown is not listed, for example if retention has deleted
          all its records.
        </p>
      )}
    </>
  )
}

const recordCount = (p: Partition) =>
  p.highWatermark < 0 || p.logStartOffset < 0 ? -1 : p.highWatermark - p.logStartOffset
const outOfSync = (p: Partition) => p.replicas.filter(r => !p.isr.includes(r))

const PartitionState = ({ of: p }: { of: Partition }) => (
  <>
    {p.leader < 0 ? (
      <Badge kind="bad">offline</Badge>
    ) : p.highWatermark < 0 ? (
      <Badge kind="warn">not responding</Badge>
    ) : outOfSync(p).length ? (
      <Badge kind="warn">broker {outOfSync(p).join(', ')} out of sync</Badge>
    ) : (
      <Badge kind="good">in sync</Badge>
    )}
    {p.leader >= 0 && p.leader !== p.replicas[0] && (
      <>
        {' '}
        <Badge kind="plain">leader not preferred</Badge>
      </>
    )}
    {p.lastStableOffset >= 0 && p.lastStableOffset < p.highWatermark && (
      <>
        {' '}
        <Badge kind="warn">transaction open since offset {formatCount(p.lastStableOffset)}</Badge>
      </>
    )}
  </>
)

function TopicOverview({ of: t }: { of: TopicDetail }) {
  const underReplicated = t.partitions.filter(p => p.leader >= 0 && outOfSync(p).length).length
  return (
    <>
      <div class="tiles">
        <Tile name="Partitions">{formatCount(t.partitions.length)}</Tile>
        <Tile name="Replication factor">{replicationFactor(t)}</Tile>
        <Tile name="Under-replicated" bad={underReplicated > 0}>
          {formatCount(underReplicated)}
        </Tile>
        <Tile name="Records (approx.)">{formatCount(sumKnown(t.partitions.map(recordCount)))}</Tile>
        <Tile name="Size">{bytes(sumKnown(t.partitions.map(p => p.bytes)))}</Tile>
        <Tile name="Cleanup policy">
          {t.configs.find(c => c.name === 'cleanup.policy')?.value || '–'}
        </Tile>
        <Tile name="Durability">
          {durability(t.configs.find(c => c.name === 'flush.messages')?.value)}
        </Tile>
      </div>
      <History of={{ topic: t.name }} />
      <h2>Partitions</h2>
      <DataTable
        label="Partitions"
        rows={t.partitions}
        rowKey={p => p.partition}
        columns={[
          {
            title: 'Partition',
            value: p => p.partition,
            render: p => (
              <a href={`${link('topics', t.name)}?partition=${p.partition}`}>{p.partition}</a>
            ),
          },
          {
            title: 'Leader',
            value: p => p.leader,
            render: p => (p.leader < 0 ? 'none' : p.leader),
          },
          {
            title: 'Replicas',
            optional: true,
            class: 'nowrap',
            value: p => p.replicas.join(),
            render: p => (
              <Joined
                of={p.replicas.map(r => (
                  <span class={p.isr.includes(r) ? '' : 'error-text'}>{r}</span>
                ))}
              />
            ),
          },
          {
            title: 'Log start offset',
            optional: true,
            numeric: true,
            value: p => p.logStartOffset,
          },
          { title: 'High watermark', optional: true, numeric: true, value: p => p.highWatermark },
          {
            title: 'Size',
            optional: true,
            numeric: true,
            value: p => p.bytes,
            render: p => bytes(p.bytes),
          },
          {
            title: 'State',
            value: p => (p.leader < 0 ? -Infinity : -outOfSync(p).length),
            render: p => <PartitionState of={p} />,
          },
        ]}
      />
    </>
  )
}

// topicSummary returns the main figures of a topic, without those that are unknown.
function topicSummary(t: TopicDetail) {
  const records = sumKnown(t.partitions.map(recordCount)),
    size = sumKnown(t.partitions.map(p => p.bytes))
  return [
    pluralize(t.partitions.length, 'partition'),
    records > 0 && `${pluralize(records, 'record')} (approx.)`,
    size > 0 && bytes(size),
  ]
    .filter(Boolean)
    .join(' · ')
}

export function TopicPage({ topic, tab: name = '' }: { topic: string; tab?: string }) {
  const response = useApi<TopicDetail>(api('topics', topic))
  const t = response.data
  // The dialog of Produce keeps its draft after the topic is deleted.
  const lastSeen = useRef(t)
  lastSeen.current = t ?? lastSeen.current
  const tab = ['consumers', 'overview', 'configs'].includes(name) ? name : ''
  const tabLink = (tab: string) => (tab ? link('topics', topic, tab) : link('topics', topic))
  return (
    <>
      <PageHeader
        title={topic}
        parent={['Topics', link('topics')]}
        badge={
          t && (
            <>
              {t.internal && <Badge kind="plain">internal</Badge>}
              <span class="muted summary">{topicSummary(t)}</span>
            </>
          )
        }
      >
        {lastSeen.current && <Produce of={lastSeen.current} isDeleted={!t} />}
        {t && <Generate of={t} label="Generate" />}
        {t && (
          <Menu label="Manage">
            <AddPartitions of={t} />
            <ChangeReplication of={t} />
            <ElectLeaders of={t} />
            <DeleteRecords of={t} />
            <DeleteTopic of={t} />
          </Menu>
        )}
      </PageHeader>
      <Tabs
        current={tabLink(tab)}
        of={[
          ['Records', tabLink('')],
          ['Consumers', tabLink('consumers')],
          ['Overview', tabLink('overview')],
          ['Configs', tabLink('configs')],
        ]}
      />
      <Pending of={response} />
      {(t || response.status === 404) && (tab === '' || tab === 'overview') && (
        <Diagnostics kind="topics" name={topic} />
      )}
      {t &&
        (tab === 'overview' ? (
          <TopicOverview of={t} />
        ) : tab === 'configs' ? (
          <ConfigTable kind="topics" name={topic} topicId={t.id} />
        ) : tab === 'consumers' ? (
          <PagedTable<Group>
            label="Groups"
            url={api('topics', topic, 'consumers')}
            rowKey={g => g.name}
            columns={groupColumns}
            empty="No group has committed offsets or assigned partitions in this topic."
          />
        ) : (
          <Messages key={name} of={t} />
        ))}
    </>
  )
}

/** Describes where the replicas hold a record when it is acknowledged, given flush.messages. */
function durability(flushMessages?: string | null) {
  if (!flushMessages) return '–'
  return flushMessages === '1' ? 'On disk' : 'Page cache'
}
