import type { ComponentChildren } from 'preact'
import { api, type DeletedTopic } from './api'
import { Badge, bytes, formatTime } from './components'
import { PagedTable } from './table'

export const DeletedTopics = ({ children }: { children: ComponentChildren }) => (
  <PagedTable<DeletedTopic>
    label="Deleted topics"
    url={api('deleted-topics')}
    rowKey={t => t.id}
    empty="No deleted topic can be restored."
    columns={[
      { title: 'Topic', sort: 'name', class: 'wrap', render: t => t.name },
      { title: 'Deleted', optional: true, sort: 'deletedAt', render: t => formatTime(t.deletedAt) },
      { title: 'Restorable until', sort: 'expiresAt', render: t => formatTime(t.expiresAt) },
      {
        title: 'Records (approx.)',
        optional: true,
        numeric: true,
        value: t => t.approxRecordCount,
      },
      { title: 'Size', optional: true, sort: 'bytes', numeric: true, render: t => bytes(t.bytes) },
      {
        title: 'State',
        class: 'wrap',
        render: t => (
          <>
            <Badge kind={t.complete ? 'good' : 'warn'}>
              {t.complete ? 'complete' : 'incomplete'}
            </Badge>{' '}
            {[...t.problems, ...t.notes].join('. ')}
          </>
        ),
      },
      { title: 'Restore with', class: 'wrap', render: t => <code>{t.command}</code> },
    ]}
  >
    {children}
  </PagedTable>
)
