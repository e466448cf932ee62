import assert from 'node:assert/strict'
import { suite, test } from 'node:test'
import {
  parsePointer,
  releaseToStart,
  confirmPointer,
  RELEASE_STARTS_MAX,
  type ReleasePointer,
  type StartFacts,
  switchedTo,
} from '../../../src/upgrades/agent/release-pointer.ts'

const OLD = { digest: 'a'.repeat(64), version: '3.0.1' }
const NEW = { digest: 'b'.repeat(64), version: '3.0.2' }
const FROM = { installed: '3.0.0', upgrade: 'u1', running: OLD, hadCompany: true }
const FACTS: StartFacts = { installed: '3.0.0', failure: undefined, isThere: () => true }

const start = (pointer: ReleasePointer | undefined, facts: Partial<StartFacts> = {}) =>
  releaseToStart(pointer, { ...FACTS, ...facts })

suite('choosing the release at startup', () => {
  test('runs the installed release if there is no pointer', () => {
    assert.deepEqual(start(undefined), { run: null, pointer: undefined })
  })

  test('runs the selected release and counts its starts until it is confirmed', () => {
    const first = start(switchedTo(NEW, FROM))
    assert.deepEqual(first.run, NEW)
    assert.equal(first.pointer?.attempts, 1)
    const settled = confirmPointer(first.pointer as ReleasePointer)
    const later = start(settled)
    assert.deepEqual([later.run, later.pointer, later.why], [NEW, settled, undefined])
  })

  test('rolls back with a reason if the selected release exits unconfirmed', () => {
    const tried = start(switchedTo(NEW, FROM)).pointer
    const { run, pointer, why } = start(tried, { failure: 'exited with code 1: broken' })
    assert.deepEqual(run, OLD)
    assert.deepEqual(pointer?.current, OLD)
    assert.equal(pointer?.isConfirmed, true)
    assert.equal(pointer?.previous, null)
    assert.deepEqual(pointer?.failed, { ...NEW, reason: 'exited with code 1: broken' })
    assert.match(why ?? '', /Version 3\.0\.2 failed: exited with code 1: broken\. Rolling back to version 3\.0\.1/)
    // The rollback is permanent.
    assert.deepEqual(start(pointer).run, OLD)
  })

  test('rolls back if the selected release is still unconfirmed after two starts', () => {
    let pointer: ReleasePointer | undefined = switchedTo(NEW, FROM)
    for (let count = 1; count <= RELEASE_STARTS_MAX; count++) {
      const decision = start(pointer)
      assert.deepEqual(decision.run, NEW)
      pointer = decision.pointer
    }
    const { run, pointer: after } = start(pointer)
    assert.deepEqual(run, OLD)
    assert.match(after?.failed?.reason ?? '', /did not become healthy after 2 starts/)
  })

  test('falls back to the installed release if the previous release is missing', () => {
    const failure = 'it ended'
    assert.equal(start(switchedTo(NEW, { ...FROM, running: null }), { failure }).run, null)
    const gone = start(switchedTo(NEW, FROM), { failure, isThere: (digest) => digest === NEW.digest })
    assert.equal(gone.run, null)
    assert.match(gone.why ?? '', /Rolling back to version 3\.0\.0/)
    // The fallback is permanent: the failed release is not retried.
    assert.equal(start(gone.pointer).run, null)
  })

  test('keeps a confirmed release after a crash, but not if its directory is missing', () => {
    const settled = confirmPointer(switchedTo(NEW, FROM))
    assert.deepEqual(start(settled, { failure: 'exited with code 1' }).run, NEW)
    const gone = start(settled, { isThere: (digest) => digest !== NEW.digest })
    assert.deepEqual(gone.run, OLD)
    assert.match(gone.pointer?.failed?.reason ?? '', /directory is missing/)
  })

  test('runs the installed release if another version has been installed since', () => {
    const { run, pointer, why } = start(confirmPointer(switchedTo(NEW, FROM)), { installed: '3.1.0' })
    assert.deepEqual([run, pointer], [null, undefined])
    assert.match(why ?? '', /changed from 3\.0\.0 to 3\.1\.0/)
  })
})

test('round-trips a pointer and rejects anything else', () => {
  const pointer = confirmPointer(switchedTo(NEW, FROM))
  assert.deepEqual(parsePointer(JSON.stringify(pointer)), JSON.parse(JSON.stringify(pointer)))
  const { digest } = NEW
  const bad = [
    '',
    '{',
    'null',
    JSON.stringify({ ...pointer, format: 2 }),
    JSON.stringify({ ...pointer, current: { digest: '../../etc', version: '3.0.2' } }),
    JSON.stringify({ ...pointer, current: { digest, version: 'newest' } }),
    JSON.stringify({ ...pointer, attempts: -1 }),
  ]
  for (const text of bad) assert.equal(parsePointer(text), undefined, text)
})
