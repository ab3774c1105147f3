import { useMemo, useRef, useState } from 'preact/hooks'
import { api, mutate, useApi, type List, type Topic, type TopicDetail } from './api'
import { Configs } from './cluster'
import { Badge, bytes, ActionForm, formatCount, ErrorMessage, Filter, link, Pager, pageSize, Plot, Table, Diagnostics } from './components'

export function Topics() {
  const [params, set] = useState({ filter: '', sort: 'name', internal: false, offset: 0 })
  const query = new URLSearchParams({ filter: params.filter, sort: params.sort, internal: String(params.internal), offset: String(params.offset), limit: String(pageSize) })
  const { data, error } = useApi<List<Topic>>(`${api('topics')}?${query}`)
  const last = useRef<List<Topic> | undefined>(undefined)
  if (data) last.current = data
  const shown = data ?? last.current
  return <>
    <h1>Topics</h1>
    <div class="controls">
      <Filter of="topics" value={params.filter} onChange={filter => set({ ...params, filter, offset: 0 })} />
      <label>Sort by <select value={params.sort} onChange={e => set({ ...params, sort: e.currentTarget.value, offset: 0 })}>
        <option value="name">name</option><option value="partitions">partitions</option><option value="problems">problems</option>
      </select></label>
      <label><input type="checkbox" checked={params.internal} onChange={e => set({ ...params, internal: e.currentTarget.checked, offset: 0 })} /> Show internal topics</label>
    </div>
    <ErrorMessage of={error} />
    {shown && (shown.total ? <Table columns={['Topic', '#Partitions', '#Replication factor', '#Records (approx.)', '#Size', 'State']}>
      {shown.items.map(t => <tr key={t.name}>
        <td><a href={link('topics', t.name)}>{t.name}</a></td>
        <td class="n">{formatCount(t.partitions)}</td><td class="n">{t.replicationFactor}</td><td class="n">{formatCount(t.approxRecordCount)}</td><td class="n">{bytes(t.bytes)}</td>
        <td>{t.offline ? <Badge kind="bad">{t.offline} offline</Badge>
          : t.underReplicated ? <Badge kind="warn">{t.underReplicated} under-replicated</Badge> : <Badge kind="good">in sync</Badge>}</td>
      </tr>)}
    </Table> : <p class="muted">{params.filter ? `No topics match “${params.filter}”.` : 'No topics yet. Create one below or with kafka-topics --create.'}</p>)}
    <ActionForm name="Create topic" submitLabel="Create" action={async form => {
      const name = String(form.get('name'))
      await mutate('POST', api('topics'), { name, partitions: Number(form.get('partitions')), replicationFactor: Number(form.get('replicas')) })
      return <>Created topic <a href={link('topics', name)}>{name}</a>.</>
    }}>
      <label>Name <input name="name" required maxLength={249} pattern="[a-zA-Z0-9._\-]+" /></label>
      <label>Partitions <input name="partitions" type="number" min={1} placeholder="default" /></label>
      <label>Replication factor <input name="replicas" type="number" min={1} placeholder="default" /></label>
    </ActionForm>
    {shown && <Pager offset={params.offset} total={shown.total} navigate={offset => set({ ...params, offset })} />}
  </>
}

// useRate returns the combined growth of a topic's high watermarks, in offsets per second.
function useRate(t?: TopicDetail): number | undefined {
  const last = useRef<{ sum: number; at: number } | undefined>(undefined)
  return useMemo(() => {
    if (!t) return
    const before = last.current
    const now = { sum: t.partitions.reduce((sum, p) => sum + Math.max(p.highWatermark, 0), 0), at: performance.now() }
    last.current = now
    return before && Math.max(0, (now.sum - before.sum) / (now.at - before.at) * 1000)
  }, [t])
}

export function TopicPage({ topic }: { topic: string }) {
  const { data: t, error } = useApi<TopicDetail>(api('topics', topic), 3)
  const rate = useRate(t)
  return <>
    <h1>{topic} {t?.internal && <Badge kind="plain">internal</Badge>}</h1>
    <ErrorMessage of={error} />
    {t && <>
      <p><a class="button" href={link('topics', topic, 'messages')}>Messages</a></p>
      <Diagnostics of={api('topics', topic)} />
      <Plot name="Offsets per second" value={rate} response={t} />
      <h2>Partitions</h2>
      <Table columns={['#Partition', '#Leader', 'Replicas', '#Log start offset', '#High watermark', '#Size', 'State']}>
        {t.partitions.map(p => <tr key={p.partition}>
          <td class="n">{p.partition}</td><td class="n">{p.leader < 0 ? 'none' : p.leader}</td>
          <td>{p.replicas.map((r, i) => <>{i > 0 && ', '}<span class={p.isr.includes(r) ? '' : 'error-text'}>{r}</span></>)}</td>
          <td class="n">{formatCount(p.logStartOffset)}</td><td class="n">{formatCount(p.highWatermark)}</td><td class="n">{bytes(p.bytes)}</td>
          <td>{p.leader < 0 ? <Badge kind="bad">offline</Badge>
            : p.isr.length < p.replicas.length ? <Badge kind="warn">{p.replicas.filter(r => !p.isr.includes(r)).join(', ')} out of sync</Badge>
            : <Badge kind="good">in sync</Badge>}
            {p.lastStableOffset >= 0 && p.lastStableOffset < p.highWatermark && <> <Badge kind="warn">transaction open since offset {formatCount(p.lastStableOffset)}</Badge></>}</td>
        </tr>)}
      </Table>
      <Configs of={t.configs} />
      <ActionForm name="Delete topic" submitLabel="Delete permanently" action={async form => {
        if (form.get('name') !== topic) throw new Error('The topic name does not match.')
        await mutate('DELETE', api('topics', topic))
        location.hash = '#/topics'
        return 'Topic deleted.'
      }}>
        <label>Type the topic name to confirm <input name="name" required autocomplete="off" /></label>
      </ActionForm>
    </>}
  </>
}
