import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parse } from 'yaml'
import { applyEdits } from '../../../dashboard/src/components/project-file/additions.ts'
import { Proposal } from '../../../src/project-file/init/proposal.ts'
import { setupOf } from '../../../src/project-file/init/record-setup.ts'
import { reviewFile } from '../../../src/project-file/init/review-file.ts'
import type { Remedy, ServiceEdit, Setup } from '../../../src/pushes/contract/setup.ts'
import { shownDraft, withEdit, withProposal, withReview } from '../../../src/pushes/plan/stored-file.ts'

const FILE = `name: shop
services:
  db: { database: "postgres:17" }
  web:
    path: . # a comment
    build: true
    command: old
    env: { DB: "{url:db}" }
    hosts: [shop.example]
`
const VOLUME: ServiceEdit = { service: 'web', path: ['volumes'], add: 'data:var/data' }
const COMMAND: ServiceEdit = { service: 'web', path: ['command'], set: 'serve --port "$PORT"' }

const fixOf = (...edits: ServiceEdit[]): Remedy => ({ fix: { label: 'Fix', edits } })

function setupWith(remedy: Remedy): Setup {
  const proposal = new Proposal('.', 'shop', 'example')
  const web = proposal.add('web', { path: '.' }, { title: 'Express' })
  proposal.warn('a problem', remedy)
  proposal.ask(web, 'OWNER', { why: 'server.js requires it' })
  return setupOf(proposal, [...proposal.questions.values()], FILE)
}

test("a warning's own fix ends it, and keeps the file's comments", () => {
  const edits = [VOLUME, COMMAND, { service: 'web', path: ['build', 'dockerfile'], set: false }]
  const setup = setupWith(fixOf(...edits))
  assert.deepEqual(reviewFile(FILE, setup).warnings[0]?.fix?.edits, edits)

  const fixed = applyEdits(FILE, edits)
  assert.deepEqual(reviewFile(fixed, setup).warnings, [])
  assert.deepEqual(parse(fixed).services.web.build, { dockerfile: false })
  assert.match(fixed, /# a comment/)
})

test("the user's own edit ends a warning, but an unrelated or invalid one does not", () => {
  const cases: [remedy: Remedy, text: string, open: number][] = [
    [fixOf(VOLUME), `${FILE}    volumes: all:./var/`, 0],
    [fixOf(VOLUME), `${FILE}    volumes: [data:var/dat]`, 1],
    [fixOf(VOLUME), `${FILE}    volumes: [data:var/data`, 1],
    [fixOf(VOLUME), FILE.replace(/ {2}web:.*/s, ''), 0],
    [fixOf(COMMAND), FILE.replace('old', 'mine'), 0],
    [{ until: { service: 'web', path: ['command'] } }, FILE.replace('web:', 'site:'), 1],
    [{ until: { service: 'web', path: ['release'] } }, `${FILE}    release: false`, 0],
  ]
  for (const [remedy, text, open] of cases)
    assert.equal(reviewFile(text, setupWith(remedy)).warnings.length, open, text)
})

test('a fix follows a renamed service, and leaves out what the user has done', () => {
  const text = FILE.replace('web:', 'site:').replace('old', 'mine')
  const { warnings, services } = reviewFile(text, setupWith(fixOf(VOLUME, COMMAND)))

  assert.deepEqual(warnings[0]?.fix?.edits, [{ ...VOLUME, service: 'site' }])
  assert.partialDeepStrictEqual(services, [
    { key: 'db', title: 'PostgreSQL 17' },
    { key: 'site', title: 'Express', hosts: ['shop.example'], databases: ['db'] },
  ])
})

test('a question is answered in the file or by a variable of the project', () => {
  const setup = setupWith({})
  for (const line of ['env: { OWNER: Ada }', '    secrets: { OWNER: owner }'])
    assert.deepEqual(reviewFile(FILE + line, setup).questions, [])

  const draft = { files: [], review: reviewFile(FILE, setup) }
  assert.deepEqual(shownDraft(draft, { variables: [], missingSecrets: [] }).variables, ['OWNER'])
  assert.deepEqual(shownDraft(draft, { variables: ['OWNER'], missingSecrets: [] }).review?.questions, [])
})

test('the review of an earlier text is not attached to a newer draft', () => {
  const setup = setupWith({})
  const files = [{ path: 'p2p.yaml', text: FILE }]
  const edit = { version: 1, files: [{ path: 'p2p.yaml', text: '' }] }
  const edited = withEdit(withProposal(undefined, { files, setup }), edit, 'ada')

  assert.equal(withReview(edited, files, reviewFile(FILE, setup)).draft?.review, undefined)
})
