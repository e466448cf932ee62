import type { Deployment } from '../contract/deployment.ts'

/** Returns why a singleton or a database cannot have its count, or undefined if it can. */
export function singletonRefusal({ isSingleton, database, count, service }: Deployment): string | undefined {
  if ((!isSingleton && !database) || (count !== 'every' && count <= 1)) return undefined
  const desired = count === 'every' ? 'on every node' : `with a count of ${count}`
  return database
    ? `${service} is a database and cannot run ${desired}, because each instance would have separate data. Use a count of 1, and "copies" for standbys`
    : `${service} has "singleton": true and cannot run ${desired}. Use a count of 1, or remove "singleton"`
}
