import type { Internal } from '../../base/json/field-names.ts'
import type { SECRET } from './api-schemas.ts'

/** Secret metadata. The value is sent only to services that reference the secret. */
export type SecretFacts = Internal<typeof SECRET>

export interface SecretValue {
  name: string
  value: string
}

/** `rollout` updates the services that use the secret. `store` leaves that to their next deploy. `compare` changes nothing. */
export const SECRET_MODES = ['rollout', 'store', 'compare'] as const
export type SecretMode = (typeof SECRET_MODES)[number]

/** The part of `SecretMask` that hides values. The dashboard imports this file, so it cannot name that class. */
export interface ValueMask {
  text(text: string): string
  /** Masks the names and values of plain JSON. */
  fields<Fields extends Record<string, unknown>>(fields: Fields): Fields
}

/** Secrets for services; coordinators only. Users can set a value but never read it. */
export interface Secrets {
  /** Lists the secrets by name. */
  list(names?: readonly string[]): SecretFacts[]
  /**
   * Sets a secret's value and starts a rollout for each service that uses it. Instances are restarted one at a time, or notified without a
   * restart if their manifest allows it.
   * @param value at most 64 KiB of UTF-8
   * @throws {DeployError} P2P_DEPLOY_INVALID
   */
  set(name: string, value: string, by: string, mode?: SecretMode): Promise<SecretFacts>
  /** Like `set`, but stores all of the values or none, and rolls them out together. */
  setAll(values: readonly SecretValue[], by: string): Promise<SecretFacts[]>
  /** Returns a mask for the stored values, current and earlier, of the secrets that these services use. */
  maskOf(services: readonly string[]): ValueMask
  /** Deletes a secret. @throws {DeployError} P2P_DEPLOY_SECRET_UNKNOWN; P2P_DEPLOY_REFUSED if a deployment references it */
  delete(name: string, by: string): Promise<void>
}
