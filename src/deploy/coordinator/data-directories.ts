import type { NodeId } from '../../base/cluster/identity.ts'
import type { ServiceDatabase } from '../../databases/contract/database-schemas.ts'
import type { Deployment } from '../contract/deployment.ts'
import { directoriesOf } from '../contract/volumes.ts'
import { deploymentOf, placesOf, type ServicePlan, writerOf } from '../plan/index.ts'
import type { DirectoryRecord } from '../plan/volume-directories.ts'

/** A data directory that deployed services use. */
export interface DataDirectory {
  name: string
  services: string[]
  /** The service in whose environment dumps, loads and test restores run: the directory's owner, or else its first user. */
  plan: ServicePlan
  deployment: Deployment
  /** The nodes that have the data, or else those that run the services. */
  nodes: NodeId[]
  writer: NodeId | undefined
  hasData: boolean
  /** Set if its node was reinstalled. */
  isLost: boolean
}

export function dataDirectories(plans: readonly ServicePlan[]): Map<string, DataDirectory> {
  const uses = plans.flatMap((plan) => directoriesOf(deploymentOf(plan)).map((name) => ({ name, plan })))
  const directories = [...Map.groupBy(uses, ({ name }) => name)].map(([name, group]): DataDirectory => {
    const users = group.map(({ plan }) => plan)
    const plan =
      users.find(({ service }) => service === name) ?? users.find(({ job }) => !job) ?? (users[0] as ServicePlan)
    const deployment = deploymentOf(plan)
    const data = users.flatMap((user) => user.data ?? [])
    const volumes = Object.values(deployment.volumes ?? {})
    // A service is pinned by its volumes, so that says nothing about its own directory, which is then usually empty.
    const isBesideVolumes = volumes.length > 0 && volumes.every(({ directory }) => directory !== name)
    return {
      name,
      // A problem of the directory is reported for the first, which should not be a job.
      services: users.toSorted((a, b) => Number(!!a.job) - Number(!!b.job)).map(({ service }) => service),
      plan,
      deployment,
      nodes: placesOf(users),
      writer: writerOf(users),
      hasData: data.some(({ hasOwnData }) => hasOwnData ?? !isBesideVolumes),
      isLost: data.some(({ isLost }) => isLost),
    }
  })
  return new Map(directories.map((directory) => [directory.name, directory]))
}

/** The state that says which data a service has. */
export interface ServiceDataState {
  plan: ServicePlan | undefined
  directories: readonly DirectoryRecord[]
}

/** Whether a service has data on a node. A removed service has it until it is deleted. */
export function hasData(service: string, { plan, directories }: ServiceDataState): boolean {
  return plan ? Boolean(plan.data?.length) : directories.some((each) => each.directory === service && each.place)
}

/** Returns the database that has written a service's data. */
export function databaseOfData(service: string, history: ServiceDataState): ServiceDatabase | undefined {
  const { plan, directories } = history
  if (!hasData(service, history)) return undefined
  return plan ? deploymentOf(plan).database : directories.find(({ directory }) => directory === service)?.database
}

/** Returns the bucket that has written a service's data. */
export function bucketOfData(service: string, history: ServiceDataState): Deployment['bucket'] {
  const { plan, directories } = history
  if (!hasData(service, history)) return undefined
  return plan ? deploymentOf(plan).bucket : directories.find(({ directory }) => directory === service)?.bucket
}
