import type { ShownPlan } from './shown-types.ts'

/** What a deploy has added that the user may need advice about. The lists name services. */
interface Additions {
  addsData: boolean
  routed: string[]
  /** Those with a new host or login. */
  withNewAccess: string[]
}

export function additionsOf(plans: readonly ShownPlan[]): Additions {
  const setting = (pattern: RegExp): string[] =>
    plans.flatMap(({ service, changes }) => (changes.some(({ path, to }) => pattern.test(path) && to) ? service : []))

  return {
    addsData: plans.some(addsData),
    routed: setting(/^host$/),
    withNewAccess: setting(/^(host|login)\b/),
  }
}

function addsData({ from_version: from, changes }: ShownPlan): boolean {
  return from === undefined || changes.some(({ path, to }) => path.startsWith('volumes.') && to !== undefined)
}
