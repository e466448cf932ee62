/* Rewords the advice for clusters, and adds the ways out that only development has. */
import { usesSdk } from '../../builds/detect/detect-service.ts'
import type { CliContext } from '../../client/context.ts'
import { LOCAL_ENVIRONMENT } from '../../project-file/develop/local-file.ts'
import type { LocalMember } from '../../project-file/develop/local-plan.ts'
import { DEVELOPMENT_PROFILE } from './development-name.ts'

const USE_ENGINE = 'start Docker or Podman and run p2p dev with P2P_CONTAINER_ENGINE=unix:///run/docker.sock'
const MISSING_SERVER = /^no node has (?:a container engine or )?(.*?)\. Install/

/** Returns why a service cannot run on a machine without a container engine, unless it needs none. */
export function engineProblem(local: LocalMember, cli: CliContext): string | undefined {
  const { keys, member } = local
  if ((keys.database ?? keys.bucket) !== undefined && keys.image === undefined && !keys.container) return undefined

  const cause =
    cli.platform === 'linux'
      ? `it is a container. To run it, ${USE_ENGINE}`
      : 'it is a container, and those run only on Linux'
  return `${member.placeOf?.()}: ${cause}. ${wayOut(local)}`
}

export function withAdvice(local: LocalMember, message: string, cli: CliContext): string {
  const server = MISSING_SERVER.exec(message)?.[1]
  if (local.source && usesSdk(local.source.folder)) return message
  if (server === undefined) return `${message.replace(/\.$/, '')}. ${wayOut(local)}`

  const cause =
    cli.platform === 'linux'
      ? `${server} is not installed. Install it and restart p2p dev, or ${USE_ENGINE}`
      : `p2p dev can run ${server} only on Linux`
  return `${cause}. To use a server of your own, see "Other settings" in docs/guides/development.md`
}

/** Without the profile, a suggested command would act on production. */
export function withProfile(message: string): string {
  const withSecrets = message.replaceAll(/p2p secrets set [\w./-]*\w/g, `$& --profile ${DEVELOPMENT_PROFILE}`)
  const suggestsOthers = /\bp2p (?!secrets set|dev\b)[a-z]/.test(message)
  return suggestsOthers
    ? `${withSecrets} (add --profile ${DEVELOPMENT_PROFILE} to any p2p command, or start empty with p2p dev --reset)`
    : withSecrets
}

function wayOut({ key, keys }: LocalMember): string {
  if (keys.path !== undefined) return 'To run it with a command of your own, set "dev" in p2p.yaml'
  return `To do without it, set "${key}: null" under environments.${LOCAL_ENVIRONMENT}.services`
}
