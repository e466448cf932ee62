import { silentLogger } from '../../../../src/base/logging/log.ts'
import { systemRandom } from '../../../../src/platform/index.ts'
import { TokenIssuer } from '../../../../src/access/tokens/token-issuer.ts'
import { createUserServices } from '../../../../src/access/coordinator/user-services.ts'
import { ManualClock } from '../../../support/manual-clock.ts'
import { MemoryStore } from '../../../support/memory-store.ts'
import { UNRECORDED } from './unrecorded.ts'

export const PASSWORD = 'correct horse battery staple'
/** The address that all test users sign in from. */
export const FROM = '192.0.2.7'

/** Starts a coordinator's user management on the given store. */
export async function startUserServices({ store = new MemoryStore(), clock = new ManualClock() } = {}) {
  const needs = { store, clock, random: systemRandom, log: silentLogger }
  const tokens = new TokenIssuer(needs, { cluster: 'blue' })
  await tokens.start(AbortSignal.timeout(120_000))
  const people = createUserServices({ ...needs, tokens }, { cluster: 'blue' })
  await people.start(AbortSignal.timeout(120_000))
  const signIn = (name = 'ada', password = PASSWORD, { code, from = FROM }: { code?: string; from?: string } = {}) =>
    people.signIns.byPassword({ name, password, code }, { from, kind: 'program', ...UNRECORDED })
  return { ...people, tokens, store, clock, signIn }
}

/** Starts user management with one admin, ada. */
export async function startWithAda() {
  const started = await startUserServices()
  await started.admin.add({ name: 'ada', role: 'admin', password: PASSWORD }, 'person:operator')
  return started
}
