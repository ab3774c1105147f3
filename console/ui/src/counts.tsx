import { useEffect, useRef, useState } from 'preact/hooks'
import { errorMessage, stream, type CountTable, type Progress } from './api'
import { ErrorMessage, formatCount, pluralize } from './components'
import { describeSelection, ResultWarnings } from './export'
import { CancelButton, Dialog, Input, Options, text } from './forms'
import { recordsPath, useProtobuf } from './protobuf'
import { queryString } from './router'
import { DataTable } from './table'

type Counts = { table?: CountTable; progress?: Progress; error?: string; busy?: boolean }

// CountDialog counts the records that params select. fields holds the paths that it suggests.
export function CountDialog(props: {
  topic: string
  params: { [name: string]: string }
  fields: string[]
  onClose: () => void
}) {
  const [{ table, progress, error, busy }, set] = useState<Counts>({})
  const active = useRef<AbortController | undefined>(undefined)
  useEffect(() => () => active.current?.abort(), [])
  const protobuf = useProtobuf(props.topic)
  const count = async (form: FormData) => {
    active.current?.abort()
    active.current = new AbortController()
    const { signal } = active.current
    const update = (change: Counts) => signal.aborted || set(last => ({ ...last, ...change }))
    const countBy = text(form, 'countBy'),
      sort = countBy.includes('@time') ? 'time' : ''
    const query = queryString({
      ...props.params,
      countBy,
      sum: text(form, 'sum'),
      sort,
      limit: '200',
    })
    set({ busy: true })
    await stream(
      `${recordsPath(props.topic, 'query', protobuf)}?${query}`,
      signal,
      { counts: table => update({ table }), progress: progress => update({ progress }) },
      protobuf,
    ).catch(e => update({ error: errorMessage(e) }))
    update({ busy: false })
  }
  return (
    <Dialog wide title="Count records" onClose={props.onClose}>
      <form
        class="fields"
        onSubmit={e => {
          e.preventDefault()
          void count(new FormData(e.currentTarget))
        }}
      >
        <p>Counts {describeSelection(props.params)}.</p>
        <div class="row">
          <Input
            label="Count by"
            name="countBy"
            required
            list="count-columns"
            hint="A JSON field, @key, @partition, @header:NAME or @time:1h. Separate several with commas."
          />
          <Input
            label="Sum"
            name="sum"
            list="count-columns"
            hint="A numeric field to add up, or @value:int64 for a binary number."
          />
          <datalist id="count-columns">
            <Options of={[...props.fields, '@key', '@partition', '@time:1h']} />
          </datalist>
        </div>
        {busy && (
          <progress max={progress?.total || 1} value={progress?.searched} aria-label="Progress" />
        )}
        <ResultWarnings of={progress?.warnings} />
        {table && (
          <DataTable<(string | null)[]>
            label="Counts"
            rows={table.rows}
            rowKey={row => JSON.stringify(row)}
            empty="No records to count."
            columns={table.names.map((title, i) => ({
              title,
              class: 'wrap',
              render: row => row[i] ?? <i class="muted">none</i>,
            }))}
          />
        )}
        {table && progress?.done && (
          <p class="muted" role="status">
            {pluralize(progress.found, 'record')} in {pluralize(table.groups, 'group')}
            {table.groups > table.rows.length &&
              `, of which ${formatCount(table.rows.length)} are shown`}
            .
          </p>
        )}
        <ErrorMessage of={error} />
        <div class="buttons">
          <CancelButton label="Close" />
          <button type="submit" class="primary" aria-busy={busy}>
            Count
          </button>
        </div>
      </form>
    </Dialog>
  )
}
