import { useContext } from 'preact/hooks'
import {
  api,
  useApi,
  type Broker,
  type BrokerDetail,
  type Cluster,
  type Gaps,
  type List,
  type LogDir,
  type Problem,
  type QuorumReplica,
} from './api'
import {
  Badge,
  bytes,
  ErrorMessage,
  formatCount,
  formatDuration,
  PageHeader,
  Pending,
  SessionContext,
  sumKnown,
  Tabs,
  Tile,
  useHas,
} from './components'
import { ConfigTable } from './configs'
import { FailedConnectors } from './connectors'
import { Applications, FirstStep } from './flow'
import { History, RecentEvents, Unavailable } from './history'
import { Losses } from './losses'
import { link } from './router'
import { DataTable } from './table'
import { ElectLeaders } from './topicactions'

const statusKinds = {
  healthy: 'good',
  degraded: 'warn',
  unknown: 'warn',
  unhealthy: 'bad',
} as const

// isDenied reports whether a problem only says that the user may not see a part of the cluster's health.
const isDenied = (p: Problem) =>
  p.code === 'stale_data' && p.message.includes('AUTHORIZATION_FAILED')

const isRestricted = ({ health }: Cluster) => health.isRestricted || health.problems.some(isDenied)

// useCluster omits the last report after a failed refresh, because that is when it is likely to be wrong.
function useCluster() {
  const response = useApi<Cluster>(api('cluster'))
  return response.error ? { ...response, data: undefined } : response
}

export function Overview() {
  const response = useCluster(),
    c = response.data
  const isHidden = !!c && isRestricted(c) && c.health.problems.every(isDenied)
  const status =
    isHidden || response.isOutage ? undefined : response.error ? 'unknown' : c?.health.status
  const session = useContext(SessionContext)
  // The health report also counts the partitions that the user may not describe.
  const isEmpty =
    c?.topics === 0 && c.health.partitions === c.internalPartitions && status === 'healthy'
  return (
    <>
      <PageHeader
        title="Overview"
        badge={status && <Badge kind={statusKinds[status]}>{status}</Badge>}
      >
        {c && <span class="muted">Cluster {c.id}</span>}
      </PageHeader>
      <Pending of={response} />
      {c && (
        <>
          <Problems of={c} />
          {c.health.problems.some(p => p.code === 'records_set_aside') && <Losses />}
        </>
      )}
      <FailedConnectors />
      {isEmpty && c.brokers[0] && (
        <FirstStep address={c.brokers[0].address} needsLogin={!!session?.user} />
      )}
      <Applications isClusterEmpty={isEmpty} />
      {c && !isEmpty && (
        <>
          <h2>Cluster</h2>
          <ClusterTiles of={c} />
        </>
      )}
      {(c || response.error) && !isEmpty && <History />}
      {c && (
        <>
          <h2>Brokers</h2>
          <BrokerTable of={c} />
        </>
      )}
      <RecentEvents />
    </>
  )
}

function Problems({ of: c }: { of: Cluster }) {
  const all = [...c.health.problems, ...(c.health.notices ?? [])]
  return (
    <>
      {isRestricted(c) && (
        <p class="scope">
          Your permissions hide some of the cluster's health. The figures cover only{' '}
          <a href={link('topics')}>your topics</a>.
        </p>
      )}
      <ProblemList of={all.filter(p => !isDenied(p))} />
    </>
  )
}

const ProblemList = ({ of }: { of: Problem[] }) =>
  of.length ? (
    <ul class="findings" aria-label="Problems">
      {[...of]
        .sort((a, b) => Number(b.severity === 'unhealthy') - Number(a.severity === 'unhealthy'))
        .map(p => (
          <li class={p.severity === 'healthy' ? 'warn' : statusKinds[p.severity]}>
            <b>{p.message}</b>
            {p.examples && (
              <span>
                : {p.examples.join(', ')}
                {p.partitions! > p.examples.length && ', …'}
              </span>
            )}
            <p class="muted">{p.remedy}</p>
          </li>
        ))}
    </ul>
  ) : null

const isUnreachable = (b: Broker) => !!b.error

function ClusterTiles({ of: c }: { of: Cluster & Gaps }) {
  const h = c.health,
    unwritable = h.offline + h.underMinIsr
  const internal = (n: number) => n > 0 && `and ${formatCount(n)} internal`
  // Without a quorum, nothing fences a broker that has stopped or updates its partitions.
  const unreachable = c.brokers.filter(
      b => isUnreachable(b) && h.liveBrokers.includes(b.id),
    ).length,
    missing = h.downBrokers.length + unreachable
  const partitionCount = (n: number) => formatCount(unreachable > 0 ? -1 : n)
  const hasNoQuorum = h.problems.some(p => p.code === 'no_quorum')
  const isMinIsrUnknown = [...h.problems.map(p => p.message), ...(c.leftOut ?? [])].some(text =>
    /(read|out|[;,]) min\.insync\.replicas/.test(text),
  )
  return (
    <div class="tiles">
      <Tile name="Brokers" bad={missing > 0} note={unreachable > 0 && `${unreachable} unreachable`}>
        {formatCount(h.liveBrokers.length - unreachable)}
        {missing > 0 && ` of ${h.liveBrokers.length + h.downBrokers.length}`}
      </Tile>
      <Tile name="Active controller" bad={hasNoQuorum}>
        {h.controller >= 0 ? h.controller : hasNoQuorum ? 'none' : 'unknown'}
      </Tile>
      <Tile name="Topics" note={internal(c.internalTopics)}>
        <a href={link('topics')}>{formatCount(c.topics)}</a>
      </Tile>
      <Tile name="Partitions" note={internal(c.internalPartitions)}>
        {formatCount(c.partitions)}
      </Tile>
      <Tile
        name="Unwritable"
        bad={unwritable > 0}
        note={h.offline > 0 && `${formatCount(h.offline)} offline`}
      >
        {partitionCount(isMinIsrUnknown && !unwritable ? -1 : unwritable)}
      </Tile>
      <Tile
        name="Under-replicated"
        bad={h.underReplicated > 0}
        note={h.reassigning > 0 && `${formatCount(h.reassigning)} being reassigned`}
      >
        {partitionCount(h.underReplicated)}
      </Tile>
    </div>
  )
}

const logSize = (b: Broker) => (b.logDirs.length ? sumKnown(b.logDirs.map(d => d.bytes)) : -1)

// minFreeBytes is the free space that `minikafka doctor` requires; see checkLogDir in cli.
const minFreeBytes = (totalBytes: number) => Math.min(totalBytes * 0.1, 20e9)

const DiskUsage = ({ of: d }: { of: LogDir }) => (
  <div title={d.path} class="nowrap">
    {d.error ? (
      <Badge kind="bad">{d.error}</Badge>
    ) : d.total > 0 ? (
      <>
        <meter
          min={0}
          max={d.total}
          high={d.total - minFreeBytes(d.total)}
          value={d.total - d.usable}
          aria-label={`Disk usage of ${d.path}`}
        />{' '}
        {bytes(d.usable)} free
      </>
    ) : (
      '–'
    )}
  </div>
)

const versionOf = (c: Cluster | undefined, id: number) =>
  c?.nodes.find(n => n.id === id)?.version ?? 'unknown'

function BrokerTable({ of: c }: { of: Cluster }) {
  const hasVersions = useHas('versions')
  const isDown = (b: Broker) => c.health.downBrokers.includes(b.id)
  const missing = c.health.downBrokers
    .filter(id => !c.brokers.some(b => b.id === id))
    .map(
      (id): Broker => ({
        id,
        address: '',
        rack: null,
        leaderCount: -1,
        replicaCount: -1,
        logDirs: [],
      }),
    )
  return (
    <DataTable
      label="Brokers"
      rows={[...c.brokers, ...missing].sort((a, b) => a.id - b.id)}
      rowKey={b => b.id}
      columns={[
        {
          title: 'Broker',
          class: 'nowrap',
          value: b => b.id,
          render: b => (
            <>
              <a class="underlined" href={link('brokers', String(b.id))}>
                Broker {b.id}
              </a>{' '}
              {isDown(b) ? (
                <Badge kind="bad">down</Badge>
              ) : isUnreachable(b) ? (
                <Badge kind="warn">unreachable</Badge>
              ) : (
                b.id === c.controller && <Badge kind="plain">controller</Badge>
              )}
            </>
          ),
        },
        { title: 'Address', optional: true, class: 'wrap', value: b => b.address },
        ...(hasVersions
          ? [
              {
                title: 'Version',
                optional: true,
                class: 'shrink',
                value: (b: Broker) => versionOf(c, b.id),
              },
            ]
          : []),
        { title: 'Rack', optional: true, class: 'shrink', value: b => b.rack ?? '' },
        { title: 'Leaders', numeric: true, value: b => b.leaderCount },
        { title: 'Replicas', optional: true, numeric: true, value: b => b.replicaCount },
        {
          title: 'Log size',
          optional: true,
          numeric: true,
          value: logSize,
          render: b => bytes(logSize(b)),
        },
        {
          title: 'Disk',
          value: b => Math.min(...b.logDirs.map(d => d.usable)),
          render: b =>
            b.logDirs.length ? (
              b.logDirs.map(d => <DiskUsage of={d} />)
            ) : (
              <span class="muted" title={b.error}>
                {isUnreachable(b) ? 'unavailable' : '–'}
              </span>
            ),
        },
      ]}
    />
  )
}

// staleQuorumMs is how long a node may be behind the active controller before it is highlighted.
const staleQuorumMs = 5000

function Quorum({ cluster }: { cluster: Cluster | undefined }) {
  const response = useApi<List<QuorumReplica>>(api('quorum'), 10)
  const hasVersions = useHas('versions')
  return (
    <>
      <h2>Controller quorum</h2>
      <Unavailable of={{ ...response, data: response.error ? undefined : response.data }} />
      {response.data && !response.error && (
        <DataTable
          label="Controller quorum"
          rows={response.data.items}
          rowKey={n => n.id}
          columns={[
            { title: 'Node', value: n => n.id, render: n => n.id },
            {
              title: 'Role',
              value: n => n.role,
              render: n => <Badge kind={n.role === 'leader' ? 'good' : 'plain'}>{n.role}</Badge>,
            },
            ...(hasVersions
              ? [
                  {
                    title: 'Version',
                    optional: true,
                    value: (n: QuorumReplica) => versionOf(cluster, n.id),
                  },
                ]
              : []),
            { title: 'Log end offset', optional: true, numeric: true, value: n => n.logEndOffset },
            { title: 'Lag', numeric: true, value: n => n.lag },
            {
              title: 'Last caught up',
              numeric: true,
              value: n => n.caughtUpMs,
              render: n =>
                n.caughtUpMs < 0 ? (
                  <Badge kind="warn">unknown</Badge>
                ) : n.caughtUpMs > staleQuorumMs ? (
                  <Badge kind="warn">{formatDuration(n.caughtUpMs)} ago</Badge>
                ) : (
                  `${formatDuration(n.caughtUpMs)} ago`
                ),
            },
          ]}
        />
      )}
    </>
  )
}

export function Brokers() {
  const response = useCluster(),
    c = response.data
  return (
    <>
      <PageHeader title="Brokers">
        <ElectLeaders />
      </PageHeader>
      <Pending of={response} />
      {c && (
        <>
          <Problems of={c} />
          <BrokerTable of={c} />
        </>
      )}
      <Quorum cluster={c} />
    </>
  )
}

const BrokerTiles = ({ of: b }: { of: BrokerDetail }) => (
  <div class="tiles">
    <Tile name="Log size">{bytes(logSize(b))}</Tile>
    <Tile name="Log directories" bad={b.logDirs.some(d => d.error)}>
      {b.logDirs.length || '–'}
    </Tile>
    <Tile name="Rack">{b.rack ?? '–'}</Tile>
  </div>
)

const LogDirs = ({ of: b }: { of: BrokerDetail }) => (
  <>
    {(b.error || b.logDirs.length > 0) && <h2>Log directories</h2>}
    <ErrorMessage of={b.error} />
    {b.logDirs.length > 0 && (
      <DataTable
        label="Log directories"
        rows={b.logDirs}
        rowKey={d => d.path}
        columns={[
          { title: 'Path', class: 'wrap', value: d => d.path },
          { title: 'Log size', numeric: true, value: d => d.bytes, render: d => bytes(d.bytes) },
          {
            title: 'Capacity',
            optional: true,
            numeric: true,
            value: d => d.total,
            render: d => bytes(d.total),
          },
          { title: 'Disk', value: d => d.usable, render: d => <DiskUsage of={d} /> },
        ]}
      />
    )}
  </>
)

export function BrokerPage({ broker, tab }: { broker: string; tab?: string }) {
  const response = useApi<BrokerDetail>(api('brokers', broker), 15),
    b = response.data
  const overview = link('brokers', broker),
    configs = link('brokers', broker, 'configs')
  return (
    <>
      <PageHeader title={`Broker ${broker}`} parent={['Brokers', link('brokers')]}>
        {b && <span class="muted">{b.address}</span>}
      </PageHeader>
      <Tabs
        current={tab === 'configs' ? configs : overview}
        of={[
          ['Overview', overview],
          ['Configs', configs],
        ]}
      />
      <Pending of={response} />
      {tab === 'configs'
        ? b && <ConfigTable kind="brokers" name={broker} />
        : b && (
            <>
              <BrokerTiles of={b} />
              <History of={{ broker }} />
              <LogDirs of={b} />
            </>
          )}
    </>
  )
}
