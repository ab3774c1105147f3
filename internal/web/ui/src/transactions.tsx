import { api, mutate, useApi, type List, type HangingTransaction, type Transaction } from './api'
import { Badge, formatCount, formatDuration, formatTime, PageHeader, Pending } from './components'
import { Action, Checkbox, Select } from './forms'
import { link, useQuery } from './router'
import { DataTable, PagedTable } from './table'

const maxHangingShown = 500

function HangingTransactions() {
  const [query, setQuery] = useQuery({ minAgeMs: '900000' })
  // The search describes the producers of every partition, so it is polled rarely.
  const response = useApi<List<HangingTransaction>>(
    `${api('transactions', 'hanging')}?minAgeMs=${encodeURIComponent(query.minAgeMs)}&limit=${maxHangingShown}`,
    60,
  )
  return (
    <>
      <h2>Hanging transactions</h2>
      <div class="controls">
        <Select
          label="Last write"
          value={query.minAgeMs}
          onInput={e => setQuery({ minAgeMs: e.currentTarget.value })}
          options={[
            ['900000', 'Over 15 minutes ago'],
            ['60000', 'Over a minute ago'],
            ['0', 'At any time'],
          ]}
        />
        <span class="muted">
          A transaction hangs if it is open on a partition but unknown to every coordinator. It
          blocks read_committed consumers and compaction.
        </span>
      </div>
      <Pending of={response} />
      {response.data && (
        <DataTable
          label="Hanging transactions"
          rows={response.data.items}
          rowKey={t => `${t.topic}:${t.partition}:${t.startOffset}`}
          empty={
            response.data.incomplete
              ? 'None found in the available partitions.'
              : 'No hanging transactions.'
          }
          columns={[
            {
              title: 'Topic',
              class: 'wrap',
              value: t => t.topic,
              render: t => <a href={link('topics', t.topic)}>{t.topic}</a>,
            },
            { title: 'Partition', value: t => t.partition },
            { title: 'Start offset', optional: true, numeric: true, value: t => t.startOffset },
            { title: 'Producer ID', optional: true, value: t => t.producerId },
            {
              title: 'Last write',
              optional: true,
              class: 'nowrap',
              value: t => t.lastTimestamp,
              render: t => formatTime(t.lastTimestamp),
            },
            {
              title: 'Actions',
              class: 'row-actions',
              render: ({ topic, partition, startOffset }) => (
                <Action
                  quiet
                  danger
                  label="Abort"
                  title={`Abort the transaction at offset ${startOffset} of ${topic}-${partition}`}
                  onSubmit={async () => {
                    await mutate('POST', api('transactions', 'hanging', 'abort'), {
                      topic,
                      partition,
                      startOffset,
                    })
                    return `Aborted the transaction on ${topic}-${partition}.`
                  }}
                >
                  <p>
                    Consumers with isolation.level=read_committed will never see the transaction's
                    records in this partition.
                  </p>
                </Action>
              ),
            },
          ]}
        />
      )}
      {response.data && response.data.total > maxHangingShown && (
        <p class="muted">
          Showing the first {maxHangingShown} of {formatCount(response.data.total)}.
        </p>
      )}
    </>
  )
}

export function Transactions() {
  const [query, setQuery] = useQuery({ state: '' })
  return (
    <>
      <PageHeader title="Transactions" />
      <PagedTable<Transaction>
        label="Transactions"
        url={api('transactions')}
        params={query}
        rowKey={t => t.transactionalId}
        empty={query.state ? 'No ongoing transactions.' : 'No transactional producers.'}
        columns={[
          { title: 'Transactional ID', sort: 'id', class: 'wrap', value: t => t.transactionalId },
          {
            title: 'State',
            sort: 'state',
            render: t => (
              <Badge
                kind={
                  t.state === 'Ongoing' ? 'good' : t.state.startsWith('Prepare') ? 'warn' : 'plain'
                }
              >
                {t.state}
              </Badge>
            ),
          },
          {
            title: 'Started',
            optional: true,
            sort: 'start',
            class: 'nowrap',
            value: t => (t.startTimestamp < 0 ? '' : formatTime(t.startTimestamp)),
          },
          {
            title: 'Timeout',
            optional: true,
            sort: 'timeout',
            numeric: true,
            value: t => formatDuration(t.timeoutMs),
          },
          {
            title: 'Partitions',
            optional: true,
            sort: 'topics',
            class: 'wrap',
            value: t =>
              Object.entries(t.partitions)
                .map(([topic, ids]) => `${topic}: ${ids.join(', ')}`)
                .join(' · '),
          },
          { title: 'Producer ID', optional: true, sort: 'producerId', value: t => t.producerId },
          { title: 'Coordinator', optional: true, sort: 'coordinator', render: t => t.coordinator },
          {
            title: 'Actions',
            class: 'row-actions',
            render: ({ state, transactionalId }) =>
              state === 'Ongoing' && (
                <Action
                  quiet
                  danger
                  label="Abort"
                  title={`Abort the transaction of ${transactionalId}`}
                  onSubmit={async () => {
                    await mutate('POST', api('transactions', 'abort'), { transactionalId })
                    return `Aborted the transaction of ${transactionalId}.`
                  }}
                >
                  <p>
                    The transaction is aborted on all of its partitions. Its producer is fenced and
                    must be restarted.
                  </p>
                </Action>
              ),
          },
        ]}
      >
        <Checkbox
          label="Only ongoing"
          checked={!!query.state}
          onChange={e => setQuery({ state: e.currentTarget.checked ? 'Ongoing' : '' })}
        />
      </PagedTable>
      <HangingTransactions />
    </>
  )
}
