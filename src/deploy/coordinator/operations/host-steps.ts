import type { HostRouter } from '../../contract/host-steps.ts'
import type { ProjectStore } from '../projects/project-store.ts'
import { isDeploying, type StepRunners } from './operation.ts'
import { overrideAdvice } from '../../../base/services/pages.ts'
import type { SiteVisits } from '../pages/site-visits.ts'

/** Bounds the record of a project that keeps changing its hosts. */
const REMOVED_HOSTS_MAX = 64

/** The steps that add and remove hosts. A project remembers the settings of a removed host, so that a rollback does not publish it without them. */
export function hostSteps(
  router: () => HostRouter,
  records: ProjectStore,
  visits: Pick<SiteVisits, 'moveProblem'>,
): Pick<StepRunners, 'route' | 'unroute'> {
  return {
    route: {
      async run({ route, owners, isChecked, isUndo }, context) {
        const { kind, subject, by } = context.operation()
        const isRollback = kind === 'rollback'
        const { stripPrefix } = route
        const target = { host: route.host, service: route.service, ...(stripPrefix !== undefined && { stripPrefix }) }
        const problem = isChecked && (await context.waitFor(visits.moveProblem(target, isRollback)))
        if (problem) return { state: 'failed', message: `${problem}. ${overrideAdvice(isRollback)}` }

        // A new version may close the port, so its rollout is checked instead.
        const awaitsVersion = isDeploying(context.operation(), route.service)
        const openPort = !awaitsVersion && !isRollback && !isUndo && (await router().openPortProblem?.(route))
        if (openPort) return { state: 'failed', message: openPort }

        const removed = isRollback ? records.get(subject).removedHosts : undefined
        await router().route(route, owners, by, removed?.find(({ host }) => host === route.host)?.settings)
        if (route.sticky !== undefined)
          await records.update(subject, ({ hosts, stickyHosts = [] }) => ({
            stickyHosts: hosts.filter((host) => (host === route.host ? route.sticky : stickyHosts.includes(host))),
          }))
        if (stripPrefix !== undefined)
          await records.update(subject, ({ hosts, strippingHosts = [] }) => ({
            strippingHosts: hosts.filter((host) => (host === route.host ? stripPrefix : strippingHosts.includes(host))),
          }))
        return { state: 'succeeded' }
      },
    },
    unroute: {
      async run({ host, owners }, context) {
        const { subject } = context.operation()
        // The host may have passed to another service in the meantime.
        const routed = router().find(host)
        const found = routed && owners.includes(routed.service) ? routed : undefined
        await records.update(subject, ({ hosts, removedHosts = [] }) => ({
          hosts: hosts.filter((other) => other !== host),
          removedHosts: found
            ? [found, ...removedHosts.filter((other) => other.host !== host)].slice(0, REMOVED_HOSTS_MAX)
            : removedHosts,
        }))
        if (found) await router().remove(host)
        return { state: 'succeeded' }
      },
    },
  }
}
