import { useRef } from 'preact/hooks'
import {
  api,
  mutate,
  type OffsetChange,
  type OffsetChanges,
  type TopicDetail,
  type Election,
  type ReplicaChanges,
} from './api'
import { formatCount, pluralize } from './components'
import { NewTopicConfigs, readTopicConfigs } from './configs'
import { Action, Input, text } from './forms'
import { PartitionsField, PositionFields, readPartitions, readPosition } from './positions'
import { link } from './router'
import { DataTable } from './table'

type Props = { of: TopicDetail }

export const replicationFactor = (t: TopicDetail) =>
  t.partitions.reduce((max, p) => Math.max(max, p.replicas.length), 0)

export const internalReason = (t: TopicDetail) =>
  t.internal ? 'This topic is internal and holds cluster state.' : undefined

export const CreateTopic = () => (
  <Action
    primary
    label="Create topic"
    onSubmit={async form => {
      const name = text(form, 'name')
      await mutate('POST', api('topics'), {
        name,
        partitions: Number(form.get('partitions')),
        replicationFactor: Number(form.get('replicas')),
        configs: readTopicConfigs(form),
      })
      return (
        <>
          Created topic <a href={link('topics', name)}>{name}</a>.
        </>
      )
    }}
  >
    <Input
      label="Name"
      name="name"
      required
      maxLength={249}
      pattern="[a-zA-Z0-9._\-]+"
      hint="Letters, digits, periods, underscores and hyphens."
    />
    <div class="row">
      <Input
        label="Partitions"
        name="partitions"
        type="number"
        min={1}
        placeholder="Broker default"
      />
      <Input
        label="Replication factor"
        name="replicas"
        type="number"
        min={1}
        placeholder="Broker default"
      />
    </div>
    <NewTopicConfigs />
  </Action>
)

export const AddPartitions = ({ of: t }: Props) => (
  <Action
    label="Add partitions"
    disabledReason={internalReason(t)}
    onSubmit={async form => {
      const partitions = Number(form.get('partitions'))
      await mutate('POST', api('topics', t.name, 'partitions'), { partitions })
      return `${t.name} now has ${pluralize(partitions, 'partition')}.`
    }}
  >
    <Input
      label="New total"
      name="partitions"
      type="number"
      min={t.partitions.length + 1}
      required
      hint={`The topic has ${pluralize(t.partitions.length, 'partition')}.`}
    />
    <p class="notice">
      Partitions cannot be removed. New records with an existing key may go to a different
      partition.
    </p>
  </Action>
)

export function ChangeReplication({ of: t }: Props) {
  const request = (form: FormData, dryRun: boolean) =>
    mutate<ReplicaChanges>('POST', api('topics', t.name, 'replication'), {
      replicationFactor: Number(form.get('factor')),
      dryRun,
    })
  const minIsr = Number(t.configs.find(c => c.name === 'min.insync.replicas')?.value)
  return (
    <Action
      label="Change replication"
      submitLabel="Start reassignment"
      preview={async form => {
        const { partitions, warning } = await request(form, true)
        return (
          <>
            <DataTable
              label="Replica changes"
              rows={partitions}
              rowKey={p => p.partition}
              empty="No partition changes."
              columns={[
                { title: 'Partition', value: p => p.partition },
                { title: 'Current replicas', value: p => p.from.join(', ') },
                { title: 'New replicas', value: p => p.to.join(', ') },
              ]}
            />
            {warning && <p class="notice">{warning}</p>}
            {Number(form.get('factor')) < minIsr && (
              <p class="notice">
                The new factor is below min.insync.replicas ({minIsr}), so acknowledged records will
                have fewer copies than configured.
              </p>
            )}
          </>
        )
      }}
      onSubmit={async form =>
        `Started reassigning ${pluralize((await request(form, false)).partitions.length, 'partition')}.`
      }
    >
      <Input
        label="Replication factor"
        name="factor"
        type="number"
        min={1}
        required
        hint={`Currently ${replicationFactor(t)}. New replicas copy their partitions in the background.`}
      />
    </Action>
  )
}

// ElectLeaders covers one topic, or all topics if topic is unset. Unclean election is offered only
// for a topic with offline partitions.
export function ElectLeaders({ topic, offline = 0 }: { topic?: string; offline?: number }) {
  const elect = async (unclean: boolean) => {
    const e = await mutate<Election>('POST', api('elections'), { topic, unclean })
    if (e.failed)
      throw new Error(
        `Elected ${pluralize(e.elected, 'leader')}; ${formatCount(e.failed)} failed. ${e.firstError}`,
      )
    return e.elected
      ? `Elected ${pluralize(e.elected, 'leader')}.`
      : 'No partition needed an election.'
  }
  return (
    <>
      <Action label="Elect leaders" onSubmit={() => elect(false)}>
        <p>
          Move the leadership of {topic ? `each partition of ${topic}` : 'every partition'} to its
          preferred replica, if that replica is in sync. No records are lost.
        </p>
      </Action>
      {offline > 0 && (
        <Action danger label="Unclean election" confirmText={topic} onSubmit={() => elect(true)}>
          <p>
            Elect an out-of-sync replica as the leader of {pluralize(offline, 'offline partition')}.
          </p>
          <p class="notice">
            Acknowledged records that the new leader lacks are lost permanently. If possible,
            restart the failed brokers instead.
          </p>
        </Action>
      )}
    </>
  )
}

export function DeleteRecords({ of: t }: Props) {
  const plan = useRef<OffsetChange[]>([])
  const url = api('topics', t.name, 'delete-records')
  const total = () => plan.current.reduce((sum, o) => sum + o.to - o.from, 0)
  return (
    <Action
      danger
      label="Delete records"
      disabledReason={internalReason(t)}
      confirmText={t.name}
      preview={async form => {
        plan.current = (
          await mutate<OffsetChanges>('POST', url, {
            before: readPosition(form),
            partitions: readPartitions(form),
            dryRun: true,
          })
        ).offsets
        return (
          <>
            <DataTable
              label="Records to delete"
              rows={plan.current}
              rowKey={o => o.partition}
              columns={[
                { title: 'Partition', value: o => o.partition },
                { title: 'Log start offset', numeric: true, value: o => o.from },
                { title: 'New start offset', numeric: true, value: o => o.to },
                { title: 'Deleted', numeric: true, value: o => o.to - o.from },
              ]}
            />
            <p class="notice">Up to {pluralize(total(), 'record')} will be deleted permanently.</p>
          </>
        )
      }}
      onSubmit={async () => {
        await mutate('POST', url, { offsets: plan.current })
        return `Deleted up to ${pluralize(total(), 'record')}.`
      }}
    >
      <PositionFields
        label="Delete"
        options={[
          ['newest', 'All records'],
          ['time', 'Records before a time'],
          ['offset', 'Records before an offset'],
        ]}
      />
      <PartitionsField />
    </Action>
  )
}

export const DeleteTopic = ({ of: t }: Props) => (
  <Action
    danger
    label="Delete topic"
    disabledReason={internalReason(t)}
    confirmText={t.name}
    onSubmit={async () => {
      await mutate('DELETE', api('topics', t.name))
      location.hash = link('topics')
      return `Deleted topic ${t.name}.`
    }}
  >
    <p>
      The topic, its records and the offsets that groups have committed for it are deleted. This is
      permanent: only a backup can restore them.
    </p>
  </Action>
)
