export type { HostPlanNeeds } from './host-plan-needs.ts'
export { inheritedRules, settingsOf } from './host-settings.ts'
export {
  DASHBOARD_NAME,
  type HostTargetNeeds,
  knownService,
  movedRoute,
  refuseDatabase,
  requireKnownPort,
} from './host-targets.ts'
export { planHosts, planServiceHosts, requireKeptRules } from './project-hosts.ts'
