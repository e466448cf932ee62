import { join } from 'node:path'
import type { ExternalHosts } from '../../base/net/external-hosts.ts'
import { LOGIN_SECRET } from '../../builds/registry/registry-login.ts'
import { systemClock as clock } from '../../platform/index.ts'
import { askRegistry } from '../../updates/coordinator/ask-registry.ts'
import { ClusterUpdates, type UpdateNeeds } from '../../updates/coordinator/cluster-updates.ts'
import { lookUpNodejsVersions } from '../../updates/coordinator/nodejs-versions.ts'
import type { ControlPlaneNeeds } from '../control/coordinator-parts.ts'
import type { NodeOptions } from '../options.ts'
import type { Orchestration } from './orchestration.ts'

/** Creates the component that finds newer builds of images and runtimes. Leader only. */
export function createUpdates(
  { node, coordinator, term, external }: ControlPlaneNeeds & { external: ExternalHosts },
  { admin, pushVariables, isPreviewService }: Orchestration,
  { config, log, development }: NodeOptions,
): ClusterUpdates {
  // No repository can have this name.
  const directory = join(coordinator.checkouts, '.updates')
  const needs: UpdateNeeds = {
    clock,
    directory,
    isPreviewService,
    log: log.child('Updates'),
    store: term.store,
    membership: node.gossip,
    bundles: node.deployments.store,
    activity: admin.databases.activity,
    uploads: admin.artifacts,
    deployments: admin.deployments,
    projects: admin.projects,
    loginsOf: (project) => pushVariables(project, false).values[LOGIN_SECRET],
    dockerUpdateOf: (nodeId) => coordinator.metrics.dockerUpdateOf(nodeId),
    askRegistry: (question, signal) => askRegistry({ clock, external }, question, signal),
    lookUpNodejsVersions: (signal) => lookUpNodejsVersions(directory, signal),
  }
  return new ClusterUpdates(needs, { isWeekly: config.checksForUpdates && !development })
}
