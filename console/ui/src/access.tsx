import {
  api,
  useApi,
  type Acl,
  type AclList,
  type Connection,
  type ConnectionList,
  type DefaultAccess,
  type Quota,
  type User,
} from './api'
import { Badge, formatCount, formatTime, PageHeader } from './components'
import { Action, Input, Select, text } from './forms'
import { PagedTable } from './table'
import type { Write } from './write'

function ConnectionScope() {
  const broker = useApi<ConnectionList>(`${api('connections')}?limit=1`, 60).data?.broker
  return (
    <p class="scope">
      <b>This page shows only {broker === undefined ? 'one broker' : `broker ${broker}`}</b>, which
      serves this console. To see the connections of another broker, open that broker's console.
    </p>
  )
}

export const Connections = () => (
  <>
    <PageHeader title="Connections" />
    <ConnectionScope />
    <PagedTable<Connection>
      label="Connections"
      url={api('connections')}
      rowKey={c => c.address}
      empty="No open connections."
      columns={[
        {
          title: 'Client ID',
          sort: 'client',
          class: 'wrap',
          render: c => c.clientId || <span class="muted">no client.id</span>,
        },
        { title: 'Software', optional: true, sort: 'software', value: c => c.software },
        { title: 'Address', optional: true, sort: 'address', value: c => c.address },
        {
          title: 'Principal',
          sort: 'principal',
          class: 'wrap',
          render: c => c.principal || <Badge kind="warn">unauthenticated</Badge>,
        },
        { title: 'Listener', optional: true, sort: 'listener', value: c => c.listener },
        {
          title: 'Connected since',
          optional: true,
          sort: 'since',
          class: 'nowrap',
          value: c => formatTime(c.since),
        },
        {
          title: 'Requests',
          optional: true,
          sort: 'requests',
          numeric: true,
          value: c => c.requests,
        },
      ]}
    />
  </>
)

const defaultAccessTexts: { [access: string]: [label: string, meaning: string] } = {
  deny: ['deny', 'A user may do only what an ACL allows, unless it is a super user.'],
  allow: [
    'allow',
    'Every user may use a resource that has no ACL, and may administer the cluster until that has one.',
  ],
  unrestricted: ['allow', 'The cluster has no authorizer, so every client may do everything.'],
}
const unknownAccessText = [
  'unknown',
  'You may not read the rule for resources without an ACL, or the cluster does not report it.',
]

function DefaultAccessNote() {
  const { data, error } = useApi<DefaultAccess>(api('acls', 'default'), 60)
  if (!data && !error) return <p class="scope">Reading the default access…</p>
  const [label, meaning] = defaultAccessTexts[data?.access ?? ''] ?? unknownAccessText
  return (
    <p class="scope">
      <b>Default access: {label}.</b> {meaning}
    </p>
  )
}

// savePassword changes the password of an existing user, or creates the user that the form names.
const savePassword = (existing?: string) => async (form: FormData, write: Write) => {
  const name = existing ?? text(form, 'name')
  await write('POST', api('users'), {
    name,
    password: form.get('password'),
    exists: existing !== undefined,
  })
  return `Saved the password for ${name}.`
}

const PasswordInput = () => (
  <Input label="Password" name="password" type="password" required autocomplete="new-password" />
)

export const Users = () => (
  <>
    <PageHeader title="Users">
      <Action primary label="Create user" onSubmit={savePassword()}>
        <Input label="Name" name="name" required />
        <PasswordInput />
      </Action>
    </PageHeader>
    <DefaultAccessNote />
    <PagedTable<User>
      label="Users"
      url={api('users')}
      rowKey={u => u.name}
      empty="No SCRAM users."
      columns={[
        { title: 'User', sort: 'name', class: 'wrap', value: u => u.name },
        {
          title: 'Mechanisms',
          optional: true,
          sort: 'mechanisms',
          value: u => u.mechanisms.join(', '),
        },
        {
          title: 'Actions',
          class: 'row-actions',
          render: u => (
            <>
              <Action
                quiet
                label="Change password"
                title={`Change password of ${u.name}`}
                onSubmit={savePassword(u.name)}
              >
                <PasswordInput />
              </Action>
              <Action
                quiet
                danger
                label="Delete"
                title={`Delete user ${u.name}`}
                check={(_, write) => write('DELETE', api('users', u.name))}
                onSubmit={async (_, write) => {
                  await write('DELETE', api('users', u.name))
                  return `Deleted user ${u.name}.`
                }}
              >
                <p>The user can no longer authenticate. Its denials and quotas remain.</p>
              </Action>
            </>
          ),
        },
      ]}
    />
  </>
)

const resourceTypes = ['topic', 'group', 'cluster', 'transactional-id', 'delegation-token', 'user']
const operations = [
  'read',
  'write',
  'create',
  'delete',
  'alter',
  'describe',
  'describe-configs',
  'alter-configs',
  'cluster-action',
  'idempotent-write',
  'create-tokens',
  'describe-tokens',
  'all',
]

function CreateAcl() {
  const response = useApi<AclList>(`${api('acls')}?limit=1`, 60)
  const isLoading = !response.data && !response.error
  if (isLoading || response.data?.disabledReason) return null
  return (
    <Action
      primary
      label="Create ACL"
      onSubmit={async (form, write) => {
        const acl = Object.fromEntries([...form].map(([name]) => [name, text(form, name)]))
        const created = await write<Acl>('POST', api('acls'), acl)
        return `Created the ACL for ${created.principal}.`
      }}
    >
      <Input label="Principal" name="principal" required placeholder="User:alice or User:*" />
      <div class="row">
        <Select label="Permission" name="permissionType" options={['allow', 'deny']} />
        <Select label="Operation" name="operation" options={operations} />
      </div>
      <div class="row">
        <Select label="Resource type" name="resourceType" options={resourceTypes} />
        <Select label="Pattern type" name="patternType" options={['literal', 'prefixed']} />
      </div>
      <div class="row">
        <Input label="Resource name" name="resourceName" placeholder="* for all" />
        <Input label="Host" name="host" placeholder="*, or an IP address" />
      </div>
      <p class="muted">
        A denial overrides every allow ACL. A resource with any ACL is closed to all but super users
        and the users whom an ACL allows.
      </p>
    </Action>
  )
}

export const Acls = () => (
  <>
    <PageHeader title="ACLs">
      <CreateAcl />
    </PageHeader>
    <DefaultAccessNote />
    <PagedTable<Acl>
      label="ACLs"
      url={api('acls')}
      rowKey={a => Object.values(a).join('\n')}
      empty="No ACLs."
      columns={[
        { title: 'Principal', sort: 'principal', class: 'wrap', value: a => a.principal },
        {
          title: 'Permission',
          sort: 'permissionType',
          render: a => (
            <Badge kind={a.permissionType === 'allow' ? 'good' : 'bad'}>{a.permissionType}</Badge>
          ),
        },
        { title: 'Operation', sort: 'operation', class: 'nowrap', value: a => a.operation },
        {
          title: 'Resource',
          sort: 'resource',
          class: 'wrap',
          render: a => (
            <>
              <span class="muted">{a.resourceType}</span> {a.resourceName}
            </>
          ),
        },
        { title: 'Pattern type', sort: 'patternType', value: a => a.patternType },
        { title: 'Host', sort: 'host', value: a => a.host },
        {
          title: 'Actions',
          class: 'row-actions',
          render: a => (
            <Action
              quiet
              danger
              label="Delete"
              title={`Delete ACL: ${a.permissionType} ${a.principal} to ${a.operation} ${a.resourceType} ${a.resourceName}`}
              check={(_, write) => write('DELETE', api('acls'), a)}
              onSubmit={async (_, write) => {
                await write('DELETE', api('acls'), a)
                return `Deleted the ACL for ${a.principal}.`
              }}
            >
              <p>The change applies to connected clients immediately.</p>
            </Action>
          ),
        },
      ]}
    />
  </>
)

const units: { [limit: string]: string } = {
  producer_byte_rate: 'bytes/s',
  consumer_byte_rate: 'bytes/s',
  request_percentage: '%',
  controller_mutation_rate: 'partitions/s',
  connection_creation_rate: 'connections/s',
}
const entityLabels = { user: 'user', 'client-id': 'client ID', ip: 'IP' }

const formatEntity = (q: Quota) =>
  Object.entries(entityLabels)
    .filter(([kind]) => kind in q.entity)
    .map(([kind, label]) =>
      q.entity[kind] === null ? `default ${label}` : `${label} ${q.entity[kind]}`,
    )
    .join(', ')

export const Quotas = () => (
  <>
    <PageHeader title="Quotas">
      <Action
        primary
        label="Set quota"
        onSubmit={async (form, write) => {
          const named = Object.keys(entityLabels)
            .map(kind => [kind, text(form, kind)])
            .filter(([, name]) => name)
          const q: Quota = {
            entity: Object.fromEntries(
              named.map(([kind, name]) => [kind, name === '*' ? null : name]),
            ),
            limits: { [text(form, 'limit')]: Number(form.get('value')) },
          }
          await write('POST', api('quotas'), q)
          return `Updated the quota for ${formatEntity(q)}.`
        }}
      >
        <p class="muted">
          Enter a user, a client ID, both, or an IP address. Enter * for the default.
        </p>
        <div class="row">
          <Input label="User" name="user" />
          <Input label="Client ID" name="client-id" />
          <Input label="IP address" name="ip" />
        </div>
        <Select
          label="Limit"
          name="limit"
          options={Object.entries(units).map(([name, unit]) => [name, `${name} (${unit})`])}
        />
        <Input label="Value" name="value" type="number" min={0} step="any" required />
      </Action>
    </PageHeader>
    <PagedTable<Quota>
      label="Quotas"
      url={api('quotas')}
      rowKey={formatEntity}
      empty="No quotas are configured."
      columns={[
        { title: 'Entity', sort: 'entity', class: 'wrap', value: formatEntity },
        {
          title: 'Limits',
          sort: 'limits',
          render: q =>
            Object.entries(q.limits).map(([name, limit]) => (
              <div>
                {name}: {formatCount(limit!)} {units[name]}
              </div>
            )),
        },
        {
          title: 'Actions',
          class: 'row-actions',
          render: q => (
            <Action
              quiet
              danger
              label="Delete"
              title={`Delete the quota of ${formatEntity(q)}`}
              onSubmit={async (_, write) => {
                await write('POST', api('quotas'), {
                  entity: q.entity,
                  limits: Object.fromEntries(Object.keys(q.limits).map(name => [name, null])),
                })
                return `Deleted the quota of ${formatEntity(q)}.`
              }}
            >
              <p>Remove {Object.keys(q.limits).join(' and ')}.</p>
            </Action>
          ),
        },
      ]}
    />
  </>
)
