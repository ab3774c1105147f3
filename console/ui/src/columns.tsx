import { useState } from 'preact/hooks'
import type { RowCells } from './cells'
import { Highlight } from './content'
import { Checkbox, Input, text } from './forms'
import { readableJson } from './json'

// This file shows fields of JSON values as columns of the record table.

// The URL separates the paths with commas, so it escapes those in a path.
export const parseColumns = (param: string) =>
  param
    .split(',')
    .filter(Boolean)
    .map(path => path.replace(/%2C|%25/g, decodeURIComponent))
export const formatColumns = (paths: string[]) =>
  paths.map(path => path.replace(/[,%]/g, encodeURIComponent)).join(',')

export function FieldCell(props: { of?: RowCells; path: string; search: string }) {
  const cell = props.of?.cells.get(props.path)
  const unknown = !cell ? 'This cell has not been read yet.' : cell.text === null && props.of!.error
  if (!cell || unknown)
    return (
      <td class="cell muted" title={unknown || undefined}>
        {cell ? '?' : '…'}
      </td>
    )
  if (cell.text === null) return <td />
  const text = cell.isJson ? readableJson(cell.text) : cell.text
  const shown = (text || '""') + (cell.isTruncated ? '…' : '')
  return (
    <td class="cell" title={shown}>
      <Highlight text={shown} search={props.search} />
    </td>
  )
}

export function ColumnChooser({
  suggested,
  error,
  columns,
  onChange,
}: {
  suggested?: string[] // Undefined until the broker has listed the paths.
  error?: string // The reason why the paths of some values are unknown.
  columns: string[]
  onChange: (columns: string[]) => void
}) {
  // A path stays in the list when it is cleared, so that its checkbox keeps the focus.
  const [kept, setKept] = useState<string[]>([])
  const paths = [...new Set([...(suggested ?? []), ...kept, ...columns])]
  const toggle = (path: string) => {
    if (!columns.includes(path)) return onChange([...columns, path])
    setKept([...new Set([...kept, ...columns])])
    onChange(columns.filter(c => c !== path))
  }
  return (
    <form
      class="columns"
      aria-label="Columns"
      onSubmit={e => {
        e.preventDefault()
        const path = text(new FormData(e.currentTarget), 'path')
        if (path && !columns.includes(path)) toggle(path)
        e.currentTarget.reset()
      }}
    >
      <div class="choices">
        {paths.map(path => (
          <Checkbox
            key={path}
            label={path}
            checked={columns.includes(path)}
            onChange={() => toggle(path)}
          />
        ))}
        {suggested && !paths.length && (
          <span class="muted">
            {error ? `The fields are unknown: ${error}` : 'The shown values have no JSON fields.'}
          </span>
        )}
      </div>
      <div class="other">
        <Input label="Other field" name="path" placeholder="items[0].sku" />
        <button type="submit">Add column</button>
      </div>
    </form>
  )
}
