import { resolve } from 'node:path'
import type { ContainerProgram } from '../../service/index.ts'

/** Whether a build context is a URL or a git repository, which the engine fetches. */
export function isRemoteContext(context: string): boolean {
  return /^([a-z-]+:\/\/|git@|github\.com\/)/.test(context)
}

/** Returns the options of `docker build` for a manifest's `build`, and the variables that carry their confidential values. */
export function buildArguments(
  build: NonNullable<ContainerProgram['build']>,
  folder: string,
  environment: Readonly<Record<string, string | undefined>>,
): { options: string[]; env: Record<string, string> } {
  const env: Record<string, string> = {}
  const pairs = (map: Readonly<Record<string, string>> = {}) => Object.entries(map).map((pair) => pair.join('='))
  const args = Object.entries(build.args ?? {}).map(([name, value]) => {
    // Values go through the environment, which other users cannot see, unless that would reconfigure the command itself.
    if ((environment[name] ?? value) !== value || /^(DOCKER|BUILD|CONTAINER|LD_|XDG_)|_PROXY$/i.test(name))
      return `${name}=${value}`
    env[name] = value
    return name
  })
  const secrets = Object.entries(build.secrets ?? {}).map(([id, secret], index) => {
    if ('file' in secret) return `id=${id},src=${resolve(folder, secret.file)}`
    env[`P2P_BUILD_SECRET_${index}`] = secret.value
    return `id=${id},env=P2P_BUILD_SECRET_${index}`
  })
  const values = {
    target: build.target,
    'build-arg': args,
    secret: secrets,
    ssh: build.ssh,
    'build-context': pairs(build.contexts),
    'cache-from': build.cacheFrom,
    'cache-to': build.cacheTo,
    'no-cache': build.noCache,
    label: pairs(build.labels),
    tag: build.tags,
    network: build.network,
    'add-host': build.extraHosts,
    'shm-size': build.shmMb && `${build.shmMb}m`,
    ulimit: Object.entries(build.ulimits ?? {}).map(([name, { soft, hard }]) => `${name}=${soft}:${hard}`),
  }
  // Before version 23, Docker uses BuildKit only on request.
  if (secrets.length > 0 || build.ssh?.length) env['DOCKER_BUILDKIT'] = '1'
  const options = Object.entries(values).flatMap(([name, value]) =>
    [value ?? []].flat().map((each) => `--${name}=${each}`),
  )
  return { options, env }
}
