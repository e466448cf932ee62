import { useMediaQuery } from '@mantine/hooks'
import { useVirtualizer } from '@tanstack/react-virtual'
import { memo, useCallback, useEffect, useLayoutEffect, useRef } from 'react'
import type { ApiLogLine } from '../../../../src/api/types.ts'
import { keyOf } from '../../live/log-buffer.ts'
import { timeOfDay } from '../format.ts'
import { escapeInvisible } from '../visible-text.ts'
import { fieldsText, messageText } from './fields-text.ts'

const ROW_PX = 20
/** On these screens, lines wrap, so each row has to be measured. */
const NARROW = '(max-width: 720px)'
/** Maximum number of characters shown in a row. Opening the row shows the full line. */
const ROW_CHARACTERS_MAX = 600
/** Earlier lines are fetched when the user scrolls within this distance of the top. */
const EARLIER_WITHIN_PX = 40 * ROW_PX

/** Short level labels of similar width. */
const SHORT_LEVELS: Partial<Record<string, string>> = {
  DEBUG: 'DEBUG',
  INFO: 'INFO',
  WARNING: 'WARN',
  ERROR: 'ERROR',
  CRITICAL: 'CRIT',
}

/** Virtualised list of log lines, oldest first. Follows new lines until the user scrolls up. */
export function LogView(props: {
  lines: readonly ApiLogLine[]
  /** A number that changes whenever `lines` changes. It is needed because the array can be modified in place. */
  version: number
  isFollowing: boolean
  onFollow: (isFollowing: boolean) => void
  /** Line to centre and highlight. */
  at?: ApiLogLine | undefined
  selected?: ApiLogLine | undefined
  onSelect?: (line: ApiLogLine) => void
  /** Called when the user scrolls near the first line. */
  onEarlier?: (() => void) | undefined
  /** Called when the user scrolls near the last line. */
  onLater?: (() => void) | undefined
  className: string
}) {
  const box = useRef<HTMLDivElement>(null)
  const first = useRef<ApiLogLine>(undefined)
  const following = useRef(false)
  /** True if the user has started to scroll up but the list has not moved yet. */
  const isLeaving = useRef(false)
  const { lines, version, isFollowing, onFollow, at, selected, onSelect, onEarlier, onLater } = props
  following.current = isFollowing
  const wraps = useMediaQuery(NARROW, false, { getInitialValueInEffect: false })
  // A measured height belongs to its line, whose index changes when earlier lines arrive.
  const keyAt = useCallback((index: number) => (lines[index] ? keyOf(lines[index]) : index), [lines])
  const rows = useVirtualizer({
    ...(wraps && { getItemKey: keyAt }),
    count: lines.length,
    getScrollElement: () => box.current,
    estimateSize: () => ROW_PX,
    overscan: 12,
    // Render with the next batch instead of synchronously during scrolling.
    useFlushSync: false,
  })
  const heightPx = rows.getTotalSize()

  useLayoutEffect(() => {
    const element = box.current
    if (!element) return
    const before = first.current
    first.current = lines[0]
    // Scroll past the end and let the browser clamp the position. Reading `scrollHeight` would force a second layout.
    if (isFollowing) element.scrollTop = heightPx + ROW_PX
    // Earlier lines were prepended, so keep the visible lines in place.
    else if (before && before !== lines[0])
      element.scrollTop += rows.measurementsCache[lines.indexOf(before)]?.start ?? 0
  }, [isFollowing, lines, version, rows, heightPx])

  const shownAt = useRef<ApiLogLine>(undefined)
  useLayoutEffect(() => {
    const index = at ? lines.indexOf(at) : -1
    if (index < 0 || !box.current || shownAt.current === at) return
    shownAt.current = at
    if (wraps) rows.scrollToIndex(index, { align: 'center' })
    else box.current.scrollTop = index * ROW_PX - box.current.clientHeight / 2
  }, [at, lines, rows, wraps])

  useEffect(() => {
    const element = box.current
    if (!element) return
    // Stop following new lines only when the user scrolls (by wheel, touch or keys), not when code scrolls the list.
    const onScroll = (): void => {
      // While following new lines, the list is already at the end. Skip reading the scroll position, which would force a layout of the rows
      // that just changed.
      if (following.current) return
      const fromEnd = element.scrollHeight - element.scrollTop - element.clientHeight
      if (fromEnd >= ROW_PX) isLeaving.current = false
      // Do not resume following new lines if the user has just started to scroll up. This event may be the delayed result of an automatic
      // scroll to the newest line.
      else if (!isLeaving.current) onFollow(true)
      if (element.scrollTop < EARLIER_WITHIN_PX) onEarlier?.()
      if (fromEnd < EARLIER_WITHIN_PX) onLater?.()
    }
    const onWheel = (event: WheelEvent): void => {
      if (event.deltaY < 0 && element.scrollTop > 0) onFollow(false)
    }
    const onTouch = (): void => onFollow(false)
    element.addEventListener('scroll', onScroll, { passive: true })
    element.addEventListener('wheel', onWheel, { passive: true })
    element.addEventListener('touchmove', onTouch, { passive: true })
    return () => {
      element.removeEventListener('scroll', onScroll)
      element.removeEventListener('wheel', onWheel)
      element.removeEventListener('touchmove', onTouch)
    }
  }, [onFollow, onEarlier, onLater])

  const onKeyDown = (event: React.KeyboardEvent): void => {
    const { key } = event
    if (['ArrowUp', 'PageUp', 'Home'].includes(key)) {
      isLeaving.current = true
      onFollow(false)
      // At the very top no scroll event fires, so fetch earlier lines here.
      if (box.current && box.current.scrollTop < EARLIER_WITHIN_PX) onEarlier?.()
    }
    if (!selected || !onSelect || (key !== 'ArrowUp' && key !== 'ArrowDown')) return
    // While a line is selected, the arrow keys move the selection.
    event.preventDefault()
    const index = lines.indexOf(selected) + (key === 'ArrowUp' ? -1 : 1)
    const next = lines[index]
    if (!next) return
    onSelect(next)
    rows.scrollToIndex(index)
  }
  const choose = (event: React.KeyboardEvent): void => {
    if (event.key !== 'Enter' || !onSelect || !box.current) return
    // Keyboard users start at the bottom visible line and move on with the arrow keys.
    const bottom = rows.getVirtualItemForOffset(box.current.scrollTop + box.current.clientHeight - ROW_PX)
    const line = selected ?? (bottom && lines[bottom.index])
    if (line) onSelect(line)
  }

  const shown = rows.getVirtualItems()
  return (
    <div className={`log-frame ${props.className}`}>
      <div
        ref={box}
        className="log"
        tabIndex={0}
        role="region"
        aria-label="Log lines"
        onKeyDown={(event) => {
          onKeyDown(event)
          choose(event)
        }}
      >
        <div className="log-rows" style={{ height: heightPx }}>
          {shown.map(({ index, start }) => {
            const line = lines[index]
            return (
              line && (
                <LogRow
                  // While following new lines, recycle the rows that scroll out of view. Updating their text is cheaper than creating new
                  // elements.
                  key={isFollowing && !wraps ? index % shown.length : keyOf(line)}
                  line={line}
                  top={start}
                  {...(wraps && { index, measure: rows.measureElement })}
                  isSelected={line === selected}
                  isAt={line === at}
                  onSelect={onSelect}
                />
              )
            )
          })}
        </div>
      </div>
      {!isFollowing && !at && (
        <button type="button" className="log-newest" onClick={() => onFollow(true)}>
          ↓ Newest
        </button>
      )}
    </div>
  )
}

const LogRow = memo(function LogRow(props: {
  line: ApiLogLine
  top: number
  index?: number
  measure?: (row: HTMLDivElement | null) => void
  isSelected: boolean
  isAt: boolean
  onSelect: ((line: ApiLogLine) => void) | undefined
}) {
  const { line, onSelect } = props
  const time = timeOfDay(line.timestamp)
  const message = messageText(line).slice(0, ROW_CHARACTERS_MAX)
  return (
    <div
      ref={props.measure}
      data-index={props.index}
      className={`log-row level-${line.level}`}
      style={{ transform: `translateY(${props.top}px)` }}
      data-selected={props.isSelected}
      data-at={props.isAt}
      {...(onSelect && {
        // A single click opens nothing, so that text can be selected as in a terminal. On a touch screen, one tap opens the line.
        onDoubleClick: () => onSelect(line),
        onPointerUp: ({ pointerType }) => pointerType === 'touch' && onSelect(line),
      })}
    >
      <span className="muted">
        {time.slice(0, 8)}
        <span className="long">{time.slice(8)}</span>
      </span>
      <span className={`log-level level-${line.level}`}>
        {SHORT_LEVELS[line.level]?.slice(0, 1) ?? '?'}
        <span className="long">{SHORT_LEVELS[line.level]?.slice(1)}</span>
      </span>
      <span className="log-node">{escapeInvisible(line.node_id)}</span>
      <span className="log-logger muted">{escapeInvisible(line.logger_name.replace(/^Service\./, ''))}</span>
      <span>
        {escapeInvisible(message)}
        <span className="log-fields">{escapeInvisible(fieldsText(line, ROW_CHARACTERS_MAX - message.length))}</span>
      </span>
    </div>
  )
})
