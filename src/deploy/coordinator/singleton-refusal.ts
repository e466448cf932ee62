import type { Deployment } from '../contract/deployment.ts'

/** Returns why a deployment's settings contradict `"singleton": true`, or undefined if they do not. */
export function singletonRefusal({ isSingleton, count, service }: Deployment): string | undefined {
  if (!isSingleton || (count !== 'every' && count <= 1)) return undefined
  const desired = count === 'every' ? 'on every node' : `with a count of ${count}`
  return `${service} has "singleton": true and cannot run ${desired}. Use a count of 1, or remove "singleton"`
}
