import { api, useApi, type Broker, type BrokerDetail, type Cluster, type Config } from './api'
import { Badge, bytes, formatCount, ErrorMessage, link, Table, Tile } from './components'
import { useState } from 'preact/hooks'

const statusKinds = { healthy: 'good', degraded: 'warn', unknown: 'warn', unhealthy: 'bad' } as const

export function Overview() {
  const { data: c, error } = useApi<Cluster>(api('cluster'))
  if (!c) return <ErrorMessage of={error} />
  const h = c.health
  // After a failed refresh the last report is stale, so its status is not shown.
  const status = error ? 'unknown' : h.status
  const unwritable = h.offline + h.underMinIsr
  return <>
    <h1>Overview <Badge kind={statusKinds[status]}>{status}</Badge></h1>
    <ErrorMessage of={error} />
    {h.problems.length > 0 && <ul class="health" aria-label="Problems">
      {h.problems.map(p => <li class={statusKinds[p.severity]}>
        <b>{p.message}</b>
        {p.examples && <span>: {p.examples.join(', ')}{p.partitions! > p.examples.length && ', …'}</span>}
        <div class="muted">{p.remedy}</div>
      </li>)}
    </ul>}
    <div class="tiles">
      <Tile name="Brokers" bad={h.downBrokers.length > 0}>
        {formatCount(h.liveBrokers.length)}{h.downBrokers.length > 0 && ` of ${h.liveBrokers.length + h.downBrokers.length}`}
      </Tile>
      <Tile name="Active controller" bad={h.problems.some(p => p.code === 'no_quorum')}>{h.controller < 0 ? '–' : h.controller}</Tile>
      <Tile name="Topics"><a href="#/topics">{formatCount(c.topics)}</a></Tile>
      <Tile name="Partitions">{formatCount(c.partitions)}</Tile>
      <Tile name="Unwritable" bad={unwritable > 0}>{formatCount(unwritable)}</Tile>
      <Tile name="Under-replicated" bad={h.underReplicated > 0}>{formatCount(h.underReplicated)}</Tile>
    </div>
    {h.reassigning > 0 && <p class="muted">Partitions being reassigned: {formatCount(h.reassigning)}</p>}
    <h2>Brokers</h2>
    <Table columns={['Broker', 'Address', 'Rack', '#Leaders', '#Replicas', '#Log size', 'Disk']}>
      {c.brokers.map(b => <tr>
        <td><a href={link('brokers', String(b.id))}>{b.id}</a> {b.id === c.controller && <Badge kind="plain">controller</Badge>}</td>
        <td>{b.address}</td><td>{b.rack ?? '–'}</td>
        <td class="n">{formatCount(b.leaderCount)}</td><td class="n">{formatCount(b.replicaCount)}</td>
        <td class="n">{b.error ? '–' : bytes(b.logDirs.reduce((sum, d) => sum + d.bytes, 0))}</td><td><DiskUsage of={b} /></td>
      </tr>)}
      {h.downBrokers.filter(id => !c.brokers.some(b => b.id === id)).map(id => <tr>
        <td>{id} <Badge kind="bad">down</Badge></td><td>–</td><td>–</td><td class="n">–</td><td class="n">–</td><td class="n">–</td><td>–</td>
      </tr>)}
    </Table>
    <p class="muted">Cluster {c.id}</p>
  </>
}

const DiskUsage = ({ of }: { of: Broker }) => <>
  {of.error && <span class="muted">{of.error}</span>}
  {of.logDirs.map(d => <div title={d.path}>{d.error
    ? <Badge kind="bad">{d.path}: {d.error}</Badge>
    : d.total > 0 ? <><meter min={0} max={d.total} high={d.total * 0.85} value={d.total - d.usable} aria-label={`Disk usage of ${d.path}`} /> {bytes(d.usable)} free</> : '–'}
  </div>)}
</>

export function BrokerPage({ broker }: { broker: string }) {
  const { data: b, error } = useApi<BrokerDetail>(api('brokers', broker), 30)
  return <>
    <h1>Broker {broker}</h1>
    <ErrorMessage of={error} />
    {b && <>
      <p>{b.address}</p>
      <h2>Log directories</h2>
      <ErrorMessage of={b.error} />
      <Table columns={['Path', '#Log size', 'Disk']}>
        {b.logDirs.map(d => <tr><td>{d.path}</td><td class="n">{bytes(d.bytes)}</td><td><DiskUsage of={{ ...b, logDirs: [d] }} /></td></tr>)}
      </Table>
      <Configs of={b.configs} />
    </>}
  </>
}

// Configs renders a config table. Default values are hidden initially.
export function Configs({ of }: { of: Config[] }) {
  const [all, showAll] = useState(false)
  const set = of.filter(c => c.source !== 'DEFAULT_CONFIG')
  return <>
    <h2>Configuration <button class="quiet" onClick={() => showAll(!all)}>{all ? 'Hide defaults' : `Show all ${of.length}`}</button></h2>
    {!all && !set.length ? <p class="muted">All configs have their default values.</p> :
      <Table columns={['Name', 'Value', 'Source']}>
        {(all ? of : set).map(c => <tr>
          <td>{c.name}</td><td class="value">{c.sensitive ? '(sensitive)' : c.value ?? '–'}</td>
          <td class="muted">{c.source.replace('_CONFIG', '').replaceAll('_', ' ').toLowerCase()}</td>
        </tr>)}
      </Table>}
  </>
}
