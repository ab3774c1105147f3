import { api, mutate, type Connection, type Quota, type Acl, type User } from './api'
import { Badge, ActionForm, formatCount, DeleteButton, ListPage } from './components'

export const Connections = () => <>
  <ListPage<Connection> name="Connections" sorts={['client', 'requests', 'since']} columns={['Client ID', 'Software', 'Address', 'Principal', 'Listener', 'Connected since', '#Requests']}
    emptyMessage="No open connections."
    row={c => <tr key={c.address}>
      <td class="value">{c.clientId || <span class="muted">no client.id</span>}</td><td>{c.software || '–'}</td><td>{c.address}</td>
      <td class="value">{c.principal || <Badge kind="warn">unauthenticated</Badge>}</td>
      <td>{c.listener}</td><td class="time">{new Date(c.since).toLocaleString('sv')}</td><td class="n">{formatCount(c.requests)}</td>
    </tr>} />
  <p class="muted">Only connections to this broker are listed. Each broker has its own console.</p>
</>

export const Users = () =>
  <ListPage<User> name="Users" columns={['User', 'Mechanisms', '']} emptyMessage="No SCRAM users."
    row={(u, refresh) => <tr key={u.name}>
      <td class="value">{u.name}</td><td>{u.mechanisms.join(', ')}</td>
      <td><DeleteButton of={u.name} action={async () => { await mutate('DELETE', api('users', u.name)); refresh() }} /></td>
    </tr>}>
    {refresh => <ActionForm name="Create user or change password" submitLabel="Save" action={async form => {
      const u = await mutate<User>('POST', api('users'), { name: form.get('name'), password: form.get('password') })
      refresh()
      return `Saved the password for ${u.name}.`
    }}>
      <label>Name <input name="name" required autocomplete="off" /></label>
      <label>Password <input name="password" type="password" required autocomplete="new-password" /></label>
    </ActionForm>}
  </ListPage>

const resourceTypes = ['topic', 'group', 'cluster', 'transactional-id', 'delegation-token', 'user']
const operations = ['read', 'write', 'create', 'delete', 'alter', 'describe', 'describe-configs', 'alter-configs', 'cluster-action',
  'idempotent-write', 'create-tokens', 'describe-tokens', 'all']
const options = (of: string[]) => of.map(o => <option value={o}>{o}</option>)

export const Acls = () =>
  <ListPage<Acl> name="ACLs" columns={['Principal', 'Permission', 'Operation', 'Resource', 'Pattern type', 'Host', '']} emptyMessage="No ACLs."
    row={(r, refresh) => <tr key={Object.values(r).join('\n')}>
      <td class="value">{r.principal}</td><td><Badge kind={r.permissionType === 'allow' ? 'good' : 'bad'}>{r.permissionType}</Badge></td>
      <td>{r.operation}</td><td class="value">{r.resourceType} {r.resourceName}</td><td>{r.patternType}</td><td>{r.host}</td>
      <td><DeleteButton of={`${r.principal} ${r.operation} ${r.resourceType} ${r.resourceName}`} action={async () => { await mutate('DELETE', api('acls'), r); refresh() }} /></td>
    </tr>}>
    {refresh => <ActionForm name="Create ACL" submitLabel="Create" action={async form => {
      const created = await mutate<Acl>('POST', api('acls'), {
        principal: form.get('principal'), permissionType: form.get('permissionType'), operation: form.get('operation'),
        resourceType: form.get('resourceType'), resourceName: form.get('resourceName'), patternType: form.get('patternType'), host: form.get('host'),
      })
      refresh()
      return `Created the ACL for ${created.principal}.`
    }}>
      <label>Principal <input name="principal" required placeholder="User:alice or User:*" /></label>
      <label>Permission <select name="permissionType">{options(['allow', 'deny'])}</select></label>
      <label>Operation <select name="operation">{options(operations)}</select></label>
      <label>Resource type <select name="resourceType">{options(resourceTypes)}</select></label>
      <label>Resource name <input name="resourceName" placeholder="* for all" /></label>
      <label>Pattern type <select name="patternType">{options(['literal', 'prefixed'])}</select></label>
      <label>Host <input name="host" placeholder="*" /></label>
    </ActionForm>}
  </ListPage>

const units: { [limit: string]: string } = {
  producer_byte_rate: 'bytes/s', consumer_byte_rate: 'bytes/s', request_percentage: '%', controller_mutation_rate: 'partitions/s', connection_creation_rate: 'connections/s',
}
const entityLabels = { user: 'user', 'client-id': 'client ID', ip: 'IP' }

const formatEntity = (q: Quota) => Object.entries(entityLabels).filter(([kind]) => kind in q.entity)
  .map(([kind, label]) => q.entity[kind] === null ? `default ${label}` : `${label} ${q.entity[kind]}`).join(', ')

export const Quotas = () =>
  <ListPage<Quota> name="Quotas" columns={['Entity', 'Limits', '']} emptyMessage="No quotas are configured."
    row={(q, refresh) => <tr key={formatEntity(q)}>
      <td class="value">{formatEntity(q)}</td>
      <td>{Object.entries(q.limits).map(([name, limit]) => <div>{name}: {formatCount(limit!)} {units[name]}</div>)}</td>
      <td><DeleteButton of={`the quota of ${formatEntity(q)}`} action={async () => {
        await mutate('POST', api('quotas'), { entity: q.entity, limits: Object.fromEntries(Object.keys(q.limits).map(name => [name, null])) })
        refresh()
      }} /></td>
    </tr>}>
    {refresh => <ActionForm name="Set quota" submitLabel="Set" action={async form => {
      const named = Object.keys(entityLabels).map(kind => [kind, form.get(kind)]).filter(([, name]) => name)
      const q: Quota = { entity: Object.fromEntries(named.map(([kind, name]) => [kind, name === '*' ? null : name])), limits: { [String(form.get('limit'))]: Number(form.get('value')) } }
      await mutate('POST', api('quotas'), q)
      refresh()
      return `Updated the quota for ${formatEntity(q)}.`
    }}>
      <label>User <input name="user" placeholder="* for default" /></label>
      <label>Client ID <input name="client-id" placeholder="* for default" /></label>
      <label>IP address <input name="ip" placeholder="* for default" /></label>
      <label>Limit <select name="limit">{Object.entries(units).map(([name, unit]) => <option value={name}>{name}, {unit}</option>)}</select></label>
      <label>Value <input name="value" type="number" min={0} step="any" required /></label>
    </ActionForm>}
  </ListPage>
