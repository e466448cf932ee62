import type { DesiredState } from '../../../deploy/coordinator/desired-state.ts'
import { servicesOf } from '../../../deploy/coordinator/projects/project-services.ts'
import type { ProjectStore } from '../../../deploy/coordinator/projects/project-store.ts'
import { environmentOf, usualKeyOf } from '../../../deploy/coordinator/scopes/project-names.ts'
import { deploymentOf } from '../../../deploy/plan/index.ts'
import type { Migration } from '../migrations.ts'

export interface FirstScopesNeeds {
  state: DesiredState
  records: ProjectStore
  isPreview: (project: string) => boolean
}

/** Before 3.20, a project had no scope, and `proxy.KEY` meant the cluster's service of that name. Its running code may still rely on that. */
export function projectScopes({ state, records, isPreview }: FirstScopesNeeds): Migration {
  return {
    number: 14,
    title: 'Give each project a scope',
    async apply() {
      const deployed = state.plans().flatMap((plan) => deploymentOf(plan).project ?? [])
      for (const project of new Set([...records.all().map(({ name }) => name), ...deployed])) {
        const { scope, source } = records.get(project)
        if (scope) continue

        const services = isPreview(project) ? [] : servicesOf(project, state.plans())
        const yieldedKeys = services.flatMap((service) => usualKeyOf(project, service) ?? [])
        const environment = environmentOf({ project, ...(source && { source }) })
        await records.update(project, () => ({ scope: { ...environment, keys: {}, yieldedKeys } }))
      }
    },
  }
}
