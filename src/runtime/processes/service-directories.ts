import { join } from 'node:path'
import { KEPT_HOME } from '../../base/services/home-files.ts'

/** Directory for the data of all services of a node. */
export function servicesStateOf(stateDirectory: string): string {
  return join(stateDirectory, 'services')
}

/**
 * Data directory of a service. This is the only directory that the service can always write to, and it is kept when another version is
 * deployed.
 */
export function dataDirectoryOf(stateDirectory: string, service: string): string {
  return join(servicesStateOf(stateDirectory), service, 'data')
}

/** Home folder of a program, as long as it holds only caches. It survives deploys, but stays on its node. */
export function homeDirectoryOf(stateDirectory: string, service: string): string {
  return join(servicesStateOf(stateDirectory), service, 'home')
}

/** Home folder of a program that keeps files there. The program can replace this path with a link, so never mount or follow it. */
export function keptHomeOf(stateDirectory: string, service: string): string {
  return join(dataDirectoryOf(stateDirectory, service), KEPT_HOME)
}

/** Directory for the packages that the node installs for a Python service. */
export function pythonPackagesOf(stateDirectory: string, service: string): string {
  return join(servicesStateOf(stateDirectory), service, 'python')
}

/** Directory for the scratch folders of one instance or command. */
export function scratchDirectoryOf(stateDirectory: string, service: string, run: string): string {
  return join(servicesStateOf(stateDirectory), service, 'scratch', run)
}

/** Returns the path of the file that lists the services from before programs had their own homes, one per line. */
export function sharedHomeFileOf(stateDirectory: string): string {
  return join(servicesStateOf(stateDirectory), '.shared-home')
}

/** Returns the path of the file that lists the container volumes in a data directory, one per line. It exists once a container has had a volume. */
export function volumesFileOf(dataDirectory: string): string {
  return join(dataDirectory, '..', 'volumes')
}

/** Directory for transpiled files. Its name begins with a dot, so it cannot collide with a service name. */
export function transpiledDirectoryOf(stateDirectory: string): string {
  return join(servicesStateOf(stateDirectory), '.translated')
}

/**
 * Returns the path of the file that records which installation owns the service data. The file name begins with a dot, so it cannot collide
 * with a service name.
 */
export function installationFileOf(stateDirectory: string): string {
  return join(servicesStateOf(stateDirectory), '.installation')
}

/** Returns the path of the file that lists the folders granted to services. Its name begins with a dot, so it cannot collide with a service name. */
export function grantsFileOf(stateDirectory: string): string {
  return join(servicesStateOf(stateDirectory), '.grants')
}

/** Directory for the database certificates that instances trust. */
export function certificatesDirectoryOf(stateDirectory: string): string {
  return join(servicesStateOf(stateDirectory), '.certificates')
}

/** Directory with a record of each run whose written files have yet to be set aside. */
export function watchedRunsOf(stateDirectory: string): string {
  return join(servicesStateOf(stateDirectory), '.writes')
}

/** @param run the name of a container, or the key of a program's run */
export function watchedRunFileOf(stateDirectory: string, run: string): string {
  return join(watchedRunsOf(stateDirectory), `${run}.json`)
}
