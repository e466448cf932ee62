import { type ReactNode, useEffect, useRef, useState } from 'react'

/** A table column: how to render its cells and, optionally, how to sort by it. */
export interface Column<T> {
  title: string
  cell: (row: T) => ReactNode
  sortBy?: (row: T) => string | number
  /** Layout classes. `num`: right-aligned; `wide`: hidden on phones; `widest`: also on small laptops; `grow`: fills the remaining width; `fits`: wraps. */
  kind?: string
}

/** Divides rows into groups, in the order of their first rows. If no row belongs to a group, the table has no group headers. */
export interface Grouping<T> {
  of: (row: T) => string | undefined
  head: (group: string | undefined) => ReactNode
}

/** A table that sorts when a column header is clicked. */
export function DataTable<T>(props: {
  label: string
  columns: Column<T>[]
  rows: readonly T[]
  keyOf: (row: T) => string
  empty: ReactNode
  className?: string
  grouping?: Grouping<T>
}) {
  const [order, setOrder] = useState<{ column: number; isDown: boolean }>()
  const ordered = order ? sorted(props.rows, props.columns[order.column], order.isDown) : props.rows
  const { rows, ...hold } = useHeldOrder(ordered, props.keyOf)
  if (rows.length === 0) return props.empty
  const groups = [...Map.groupBy(rows, (row) => props.grouping?.of(row))]
  const hasHeaders = groups.some(([group]) => group !== undefined)
  return (
    <div className="table-scroll" tabIndex={0} role="group" aria-label={props.label}>
      <table className={`table ${props.className ?? ''}`}>
        <thead>
          <tr>
            {props.columns.map((column, index) => (
              <th
                key={column.title || index}
                scope="col"
                className={column.kind}
                aria-sort={order?.column === index ? (order.isDown ? 'descending' : 'ascending') : undefined}
              >
                {column.sortBy ? (
                  <button
                    type="button"
                    className="sort"
                    onClick={() => setOrder({ column: index, isDown: order?.column === index && !order.isDown })}
                  >
                    {column.title}
                    {order?.column === index && (order.isDown ? ' ↓' : ' ↑')}
                  </button>
                ) : column.title === '' ? (
                  <span className="hidden-text">Actions</span>
                ) : (
                  column.title
                )}
              </th>
            ))}
          </tr>
        </thead>
        {groups.map(([group, members]) => (
          <tbody key={group ?? ''} {...hold}>
            {hasHeaders && (
              <tr className="group">
                <th scope="rowgroup" colSpan={props.columns.length}>
                  {props.grouping?.head(group)}
                </th>
              </tr>
            )}
            {members.map((row) => (
              <tr key={props.keyOf(row)}>
                {props.columns.map((column, index) => (
                  <td key={column.title || index} className={column.kind}>
                    {column.cell(row)}
                  </td>
                ))}
              </tr>
            ))}
          </tbody>
        ))}
      </table>
    </div>
  )
}

/** Freezes the row order while a row is hovered or focused, so that rows do not move just before a click. */
function useHeldOrder<T>(ordered: readonly T[], keyOf: (row: T) => string) {
  const places = useRef(new Map<string, number>())
  const [isPointed, setPointed] = useState(false)
  const [isFocused, setFocused] = useState(false)
  const placeOf = (row: T): number => places.current.get(keyOf(row)) ?? Number.POSITIVE_INFINITY
  const rows = isPointed || isFocused ? ordered.toSorted((a, b) => placeOf(a) - placeOf(b) || 0) : ordered
  useEffect(() => {
    places.current = new Map(rows.map((row, place) => [keyOf(row), place]))
  })
  return {
    rows,
    onPointerEnter: () => setPointed(true),
    onPointerLeave: () => setPointed(false),
    onFocus: () => setFocused(true),
    onBlur: () => setFocused(false),
  }
}

function sorted<T>(rows: readonly T[], column: Column<T> | undefined, isDown: boolean): T[] {
  const by = column?.sortBy
  if (!by) return [...rows]
  const sign = isDown ? -1 : 1
  return [...rows].sort((a, b) => {
    const x = by(a)
    const y = by(b)
    if (typeof x === 'number' && typeof y === 'number') return sign * (x - y)
    return sign * String(x).localeCompare(String(y), 'en', { numeric: true })
  })
}
