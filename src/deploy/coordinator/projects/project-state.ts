import type { Deployment, ReleaseCommandDecision } from '../../contract/deployment.ts'
import type { HostRoute, HostRouter } from '../../contract/host-steps.ts'
import type { StoredVariable } from '../../contract/project-variables.ts'
import {
  type DataAge,
  dataAgeOf,
  type DataHistory,
  migratedDirectories,
  type ReplacementEvent,
} from '../../plan/data-history.ts'
import { deploymentOf } from '../../plan/index.ts'
import type { DesiredState } from '../desired-state.ts'
import { type StoredVariableNeeds, storedVariables } from '../variables/stored-variables.ts'
import { plansOf, projectTarget } from './project-services.ts'

/* The state of a project, and the pure functions from one state to the next. See docs/adr/0074-one-state.md. */

export interface ProjectState {
  project: string
  /** Each has its own commit, bundle, settings and versions of secrets. */
  deployments: readonly Deployment[]
  variables: readonly StoredVariable[]
  /** Includes the hosts that were added outside the file. */
  hosts: readonly HostRoute[]
  dataHistory: DataHistory
  /** What happens to each service's release command on the way to this state. */
  releaseCommands: ReadonlyMap<string, ReleaseCommandDecision>
}

export interface ProjectStateNeeds extends StoredVariableNeeds {
  state: DesiredState
  router: () => HostRouter
}

export function currentState(needs: ProjectStateNeeds, project: string): ProjectState {
  const deployments = plansOf(project, needs.state.plans()).map((plan) => deploymentOf(plan))
  const services = new Set(deployments.map(({ service }) => service))
  const routed = needs.router().list()
  return {
    project,
    deployments,
    variables: storedVariables(needs, project),
    hosts: routed.filter(({ service }) => services.has(service)),
    dataHistory: needs.records.releaseCommandLog.historyOf(projectTarget(project)),
    releaseCommands: new Map(),
  }
}

/** Adds or replaces one service. */
export function withService(
  state: ProjectState,
  deployment: Deployment,
  release?: ReleaseCommandDecision,
): ProjectState {
  const others = state.deployments.filter(({ service }) => service !== deployment.service)
  const releaseCommands = new Map(state.releaseCommands)
  if (release) releaseCommands.set(deployment.service, release)
  return { ...state, deployments: [...others, deployment], releaseCommands }
}

export function withoutServices(state: ProjectState, removed: readonly string[]): ProjectState {
  return { ...state, deployments: state.deployments.filter(({ service }) => !removed.includes(service)) }
}

/** Routes a host to a service, or removes the host if there is none. */
export function withHost(state: ProjectState, host: string, service: string | undefined): ProjectState {
  const current = state.hosts.find((route) => route.host === host)
  const others = state.hosts.filter((route) => route !== current)
  return { ...state, hosts: service === undefined ? others : [...others, { ...current, host, service }] }
}

export function withReplacedData(state: ProjectState, replacements: readonly ReplacementEvent[]): ProjectState {
  return { ...state, dataHistory: [...state.dataHistory, ...replacements] }
}

export function deploymentIn(
  { deployments }: Pick<ProjectState, 'deployments'>,
  service: string,
): Deployment | undefined {
  return deployments.find((deployment) => deployment.service === service)
}

type ServicesWithData = Pick<ProjectState, 'deployments' | 'dataHistory'>

export function dataAgeIn({ deployments, dataHistory }: ServicesWithData, deployment: Deployment): DataAge {
  return dataAgeOf(dataHistory, deployment, migratedDirectories(deployment, deployments))
}

/** Returns the services whose data lacks their release command. */
export function missingReleaseCommands(state: ServicesWithData): Deployment[] {
  return state.deployments.filter((deployment) => deployment.release && dataAgeIn(state, deployment).kind === 'older')
}
