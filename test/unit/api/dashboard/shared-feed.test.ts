import assert from 'node:assert/strict'
import { test } from 'node:test'
import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemClock } from '../../../../src/platform/index.ts'
import { type FeedMessage, SharedFeed } from '../../../../src/api/dashboard/shared-feed.ts'
import { TextMessage } from '../../../../src/api/dashboard/text-message.ts'

/** A feed of numbers that the test pushes. Each number is its own cursor. */
function startFeed() {
  const groups: (readonly number[])[] = []
  let wake: () => void = () => {}
  const feed = new SharedFeed<number, string>({
    clock: systemClock,
    log: silentLogger,
    source: {
      name: 'numbers',
      async *subscribe(_filter, { signal }) {
        signal.addEventListener('abort', () => wake())
        while (!signal.aborted) {
          const group = groups.shift()
          if (group) yield group
          else await new Promise<void>((resolve) => (wake = resolve))
        }
      },
      cursorOf: (item) => item,
      messagesOf: (group) => [
        { message: new TextMessage(group.join()), count: group.length, cursor: group.at(-1) ?? 0 },
      ],
    },
  })
  const give = (...group: number[]): void => {
    groups.push(group)
    wake()
  }
  return { feed, give }
}

/** Returns a reader that records what it receives. */
function reader(onMessage: (message: FeedMessage) => void = () => {}) {
  const cursors: number[] = []
  const ending = new AbortController()
  const { promise: got, resolve } = Promise.withResolvers<void>()
  const target = {
    deliver(message: FeedMessage) {
      cursors.push(message.cursor)
      onMessage(message)
      resolve()
    },
    drained: () => Promise.resolve(),
    failed: () => assert.fail('the feed must not fail'),
  }
  return { target, cursors, got, ending }
}

test('yields to the event loop while writing to many readers, and delivers each entry once', async (t) => {
  const { feed, give } = startFeed()
  let given = 0
  /** Number of readers written to each time other work ran. */
  const turns: number[] = []
  const readers = Array.from({ length: 100 }, () =>
    reader(() => {
      if (given++ === 0) setImmediate(() => turns.push(given))
    }),
  )
  t.after(() => readers.forEach(({ ending }) => ending.abort()))
  for (const { target, ending } of readers) feed.follow('', target, { after: 0, signal: ending.signal })
  give(1, 2)
  await Promise.all(readers.map(({ got }) => got))
  assert.equal(given, 100)
  assert.ok((turns[0] ?? given) < 100, `${turns[0]} readers were written to before any other work ran`)
  assert.ok(readers.every(({ cursors }) => cursors.join() === '2'))
})

test('during a broadcast, a removed reader gets nothing more and a new reader gets later entries once', async (t) => {
  const { feed, give } = startFeed()
  const late = reader()
  const last = reader()
  const readers = Array.from({ length: 40 }, (_, index) =>
    reader(({ cursor }) => {
      if (index > 0 || cursor > 2) return
      last.ending.abort()
      feed.follow('', late.target, { after: 2, signal: late.ending.signal })
    }),
  )
  const everybody = [...readers, last, late]
  t.after(() => everybody.forEach(({ ending }) => ending.abort()))
  for (const { target, ending } of [...readers, last]) feed.follow('', target, { after: 0, signal: ending.signal })
  give(1, 2)
  await Promise.all(readers.map(({ got }) => got))
  give(3)
  await late.got
  assert.deepEqual(last.cursors, [])
  assert.deepEqual(late.cursors, [3])
  assert.ok(readers.every(({ cursors }) => cursors.join() === '2,3'))
})
