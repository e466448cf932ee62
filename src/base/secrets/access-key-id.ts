import { hash } from 'node:crypto'

/** Returns the ID of a bucket's secret access key. Garage cannot change the secret of an ID, so each secret has an ID of its own. */
export function accessKeyIdOf(secret: string): string {
  return `GK${hash('sha256', `access key ID ${secret}`).slice(0, 24)}`
}
