import { DATABASE_LOGINS, DATABASE_SECRETS } from '../../base/services/databases.ts'
import type { Deployment } from '../../deploy/contract/deployment.ts'
import type { SecretStore } from '../../deploy/secrets/secret-store.ts'
import { firstFailure } from '../../deploy/coordinator/operations/operation-text.ts'
import {
  allOf,
  type OperationRules,
  type PlannedStep,
  type StepRunner,
  stepsOf,
} from '../../deploy/coordinator/operations/operation.ts'
import { randomSecret } from '../../deploy/coordinator/projects/generated-secrets.ts'
import { cancelSteps } from '../../deploy/coordinator/undo/revert-steps.ts'
import type { Reconciler } from '../../deploy/coordinator/reconciler.ts'
import { callDatabase, type DatabaseCallNeeds } from './database-calls.ts'
import { serverOf } from '../engines/engines.ts'

/*
 * Changes the password of a database's apps. The database accepts the new one, the apps restart with it, and only then does the database get the
 * new secrets and refuse the old one. Until then, its deployment pins the old versions, from which a second attempt knows that it should resume.
 */

declare module '../../deploy/coordinator/operations/operation.ts' {
  interface FeatureActions {
    /** The first and the last step of changing a database's password. */
    accounts: { database: string; call: 'add' | 'apply' }
  }
}

const PASSWORD_CHARACTERS = 40

export interface RotationNeeds extends DatabaseCallNeeds {
  secrets: SecretStore
  reconciler: Pick<Reconciler, 'inTurn'>
}

/** @param usersOf returns the services that receive a secret */
export function rotationSteps({ service, secrets }: Deployment, usersOf: (secret: string) => string[]): PlannedStep[] {
  const [secret = '', ...others] = [DATABASE_SECRETS.password, DATABASE_SECRETS.user].flatMap(
    (name) => secrets[name] ?? [],
  )
  const renew = (each: string, title: string, needs: number[]): PlannedStep => ({
    action: 'renew',
    title,
    service: each,
    secret,
    others,
    needs,
  })
  const steps: PlannedStep[] = [
    { action: 'accounts', call: 'add', title: `Add a new password to ${service}`, database: service },
  ]
  for (const app of new Set([secret, ...others].flatMap(usersOf)))
    if (app !== service) steps.push(renew(app, `Give ${app} the new password`, [0]))
  steps.push(renew(service, `Give ${service} the new password`, allOf(steps)))
  return [
    ...steps,
    { action: 'accounts', call: 'apply', title: 'Revoke the old password', database: service, needs: allOf(steps) },
  ]
}

export function accountsStep(needs: RotationNeeds): StepRunner<'accounts'> {
  return {
    async run({ database, call }, context) {
      const { deployment } = needs.orchestrator.get(database)
      const { by } = context.operation()
      const login = call === 'add' && (await needs.reconciler.inTurn(() => storeNewLogin(needs, deployment, by)))
      await context.waitFor(callDatabase(needs, database, call, { ...login, signal: context.signal }))
      return { state: 'succeeded' }
    },
  }
}

/** The user comes first, so that no deploy can combine the new password with the login that the running apps use. */
async function storeNewLogin(
  needs: RotationNeeds,
  { database, secrets, secretVersions = {} }: Deployment,
  by: string,
): Promise<{ user: string; password: string }> {
  const { secrets: store, random } = needs
  // A login that stays can still alter the views and routines that it has defined.
  const keepsLogin = database && serverOf(database.kind).hasTwoPasswords(database.version)
  const next = async (name: string, change: (current: string | undefined) => string): Promise<string> => {
    const version = store.version(name) ?? 0
    const latest = store.value(name, version)
    if (latest !== undefined && version !== secretVersions[name]) return latest
    const value = change(latest)
    if (value !== latest) await store.set(name, value, by)
    return value
  }
  const [first, second] = DATABASE_LOGINS
  const userSecret = secrets[DATABASE_SECRETS.user]
  const nextLogin = (current: string = first): string => (keepsLogin ? current : current === first ? second : first)
  const user = userSecret ? await next(userSecret, nextLogin) : ''
  const password = await next(secrets[DATABASE_SECRETS.password] ?? '', () => randomSecret(random, PASSWORD_CHARACTERS))
  return { user, password }
}

export const rotationRules: OperationRules = {
  // The database gets the new password last. If it went back, it would revoke the one that every app has by then.
  cancel: (operation) => (stepsOf(operation, 'renew').at(-1)?.generation === undefined ? cancelSteps(operation) : []),
  finish({ state, steps, cancellation }) {
    const [database] = steps.flatMap((step) => (step.action === 'accounts' ? step.database : []))
    if (state === 'succeeded') return `${database} has a new password, and refuses the old one`
    const cause = cancellation ? '' : `${firstFailure(steps)}. `
    return `${cause}The old password may still work. To finish, run p2p db rotate ${database} again`
  },
}
