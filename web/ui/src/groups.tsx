import { api, mutate, useApi, type Group, type GroupDetail, type TopicPartitions, type Reset } from './api'
import { Badge, ActionForm, formatCount, ErrorMessage, link, ListPage, PositionSuggestions, Plot, Table, Diagnostics } from './components'

const State = ({ of }: { of: string }) =>
  <Badge kind={of === 'Stable' ? 'good' : of === 'Empty' || of === 'Dead' ? 'plain' : 'warn'}>{of || 'unknown'}</Badge>

export const Groups = () =>
  <ListPage<Group> name="Groups" columns={['Group', 'State', 'Type', '#Coordinator', '#Lag']}
    emptyMessage="No consumer groups. Start a consumer with a group.id to create one."
    row={g => <tr key={g.name}>
      <td><a href={link('groups', g.name)}>{g.name || '(no name)'}</a></td><td><State of={g.state} /></td>
      <td>{g.type}{g.protocol && g.protocol !== 'consumer' ? `, ${g.protocol}` : ''}</td>
      <td class="n">{g.coordinator}</td><td class="n">{formatCount(g.lag)}</td>
    </tr>} />

const formatAssignment = (of: TopicPartitions[]) => of.map(t => `${t.topic}: ${t.partitions.join(', ')}`).join(' · ') || 'none'

export function GroupPage({ group }: { group: string }) {
  const { data: g, error } = useApi<GroupDetail>(api('groups', group), 3)
  const client = (id: string) => g?.members.find(m => m.id === id)?.clientId ?? id
  return <>
    <h1>{group} {g && <State of={g.state} />}</h1>
    <ErrorMessage of={error} />
    {g && <>
      <p class="muted">{g.type} group{g.assignor && `, assignor ${g.assignor}`}, coordinator is broker {g.coordinator}</p>
      <Diagnostics of={api('groups', group)} />
      <Plot name="Lag" value={g.lag} response={g} />
      <h2>Members</h2>
      {g.members.length ? <Table columns={['Client ID', 'Host', 'Assignment']}>
        {g.members.map(m => <tr key={m.id}>
          <td title={m.id}>{m.clientId}{m.groupInstanceId && <span class="muted"> {m.groupInstanceId}</span>}</td><td>{m.host}</td>
          <td>{formatAssignment(m.partitions)}{m.target && <div class="muted">Target assignment: {formatAssignment(m.target)}</div>}</td>
        </tr>)}
      </Table> : <p class="muted">No active members.</p>}
      <h2>Offsets</h2>
      {g.offsets.length ? <Table columns={['Topic', '#Partition', '#Committed offset', '#High watermark', '#Lag', 'Consumer']}>
        {g.offsets.map(o => <tr key={`${o.topic}:${o.partition}`}>
          <td><a href={link('topics', o.topic)}>{o.topic}</a></td><td class="n">{o.partition}</td>
          <td class="n">{formatCount(o.committed)}</td><td class="n">{formatCount(o.highWatermark)}</td><td class="n">{formatCount(o.lag)}</td>
          <td>{o.member ? client(o.member) : <span class="muted">unassigned</span>}</td>
        </tr>)}
      </Table> : <p class="muted">No committed offsets or assigned partitions.</p>}
      <ActionForm name="Reset offsets" submitLabel="Reset" action={async form => {
        const r = await mutate<Reset>('POST', api('groups', group, 'reset'), {
          topic: form.get('topic'), to: String(form.get('to')).trim() || 'oldest', dryRun: !!form.get('dry'),
        })
        return <>{r.done ? 'New offsets: ' : 'Dry run result: '}
          {r.offsets.map(o => `partition ${o.partition}: ${formatCount(o.to)} (was ${formatCount(o.from)})`).join(' · ')}</>
      }}>
        <label>Topic <input name="topic" required defaultValue={g.offsets[0]?.topic} /></label>
        <label>To <input name="to" placeholder="oldest" list="positions" /></label>
        <PositionSuggestions />
        <label><input type="checkbox" name="dry" defaultChecked /> Dry run</label>
      </ActionForm>
    </>}
  </>
}
