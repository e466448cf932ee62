import { dirname, isAbsolute, resolve } from 'node:path'
import type { NodePaths } from '../base/system/node-paths.ts'
import type { NodeConfig } from './node-config.ts'

/** Lists every path that the configuration names, so that it can be hidden from services. */
export function nodePaths(config: NodeConfig): NodePaths {
  const { backup, etcd } = config
  const absolute = (paths: (string | undefined)[]): string[] =>
    paths.filter((path) => path !== undefined).filter((path) => isAbsolute(path))
  const secretFiles = absolute([
    config.file && resolve(config.file),
    config.plotFile,
    config.storagePath,
    config.containerEngineSocket,
    config.alerts.script,
    backup?.credentials.file,
    etcd.keyFile,
  ])
  // These may be files that the whole machine uses, such as its CA bundle.
  const publicFiles = absolute([etcd.path, etcd.caFile, etcd.certFile, config.acme?.caFile, config.oidc?.caFile])
  const backups = (backup?.places ?? []).flatMap((place) => (place.kind === 'folder' ? [place.path] : []))
  return {
    own: [config.stateDirectory, config.servicesDirectory, ...backups, ...secretFiles],
    nearby: [...secretFiles, ...publicFiles].map((path) => dirname(path)),
  }
}
