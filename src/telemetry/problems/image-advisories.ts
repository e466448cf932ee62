import { PINS } from '../../base/pins.ts'
import type { Finding } from '../contract/problem.ts'

interface Advisory {
  application: string
  /** Matches the image's name, without its tag. */
  repository: RegExp
  /** Matches the tag, without a variant such as `-apache`. A moving tag matches only if it never received the fix. */
  versions: RegExp
  detail: string
  remedy: string
}

/** The parts of a deployment's status that say what it runs. */
interface RunningSoftware {
  container?: { image?: string | undefined } | undefined
  bucket?: { copies: readonly { version?: string | undefined }[] } | undefined
}

const GARAGE: Advisory = {
  application: 'Garage',
  repository: /(^|\/)garage$/,
  versions: /^2\.[34]\.\d+$/,
  detail:
    "In 2.3.0 to 2.4.1, a request without a key crashes the server if its path is not UTF-8. Up-to-date gateways refuse such requests at a bucket's host, but other services can still send them.",
  remedy: `Move to Garage ${PINS.garage.version}. For a bucket in containers, remove any "image" and run p2p deploy. For an installed Garage, replace it on each node and run p2p restart. Either restarts one copy at a time`,
}

/** Published vulnerabilities in images that buckets or a built-in template have used. Each release reviews them (docs/internals/checklists/release.md). */
const ADVISORIES: readonly Advisory[] = [
  {
    application: 'WordPress',
    repository: /(^|\/)wordpress$/,
    versions: /^(6|6\.9(\.[0-4])?|7\.0\.[01])$/,
    detail:
      'In 6.9.0 to 6.9.4, 7.0.0 and 7.0.1, any visitor can take over the site (CVE-2026-63030). The code is in a volume, so it may have updated itself, and a newer image does not update it.',
    remedy:
      'Install the newest version under Dashboard > Updates in WordPress, and check for unknown admins and plugins. Then end this notice by deploying a tag without a version, such as wordpress:apache',
  },
  {
    application: 'Gitea',
    repository: /(^|\/)gitea$/,
    versions: /^1\.(22(\.[1-9])?|2[3-6](\.\d+)?|27\.0)$/,
    detail:
      "In 1.22.1 to 1.27.0, a public repository lets any visitor read Gitea's files, including its passwords (CVE-2026-59774).",
    remedy:
      "Back it up, and deploy a maintained tag, such as docker.gitea.com/gitea:28. If a repository was public, check for unknown users, and replace the database's password and the INTERNAL_TOKEN and JWT secrets in app.ini. Do not add or change SECRET_KEY, because stored credentials depend on it",
  },
  {
    application: 'Miniflux',
    repository: /(^|\/)miniflux$/,
    versions: /^2\.([0-2]\.\d+|3\.0)$/,
    detail: 'Releases before 2.3.1 lack several security fixes, including one for a possible SQL injection.',
    remedy: 'Back it up, and deploy a current release, such as miniflux/miniflux:2.3.6',
  },
  GARAGE,
]

/** Lists the advisories for a service's image, or else for the versions that a bucket's servers state, which also covers installed ones. */
export function serviceAdvisories(service: string, { container, bucket }: RunningSoftware): Finding[] {
  const ofImage = imageAdvisories(service, container?.image)
  if (ofImage.length > 0) return ofImage

  const versions = new Set(bucket?.copies.flatMap(({ version }) => version ?? []))
  const affected = [...versions].filter((version) => GARAGE.versions.test(version))
  return affected.length > 0 ? findingsOf(service, [GARAGE], affected.join(', ')) : []
}

/**
 * Lists the advisories for a service's image. They are informational, because a tag does not prove which code runs.
 * @param image as the deploy named it; undefined if the service has none, or has built its own
 */
export function imageAdvisories(service: string, image: string | undefined): Finding[] {
  const [, repository, version] = /^([^@]+):v?([\d.]+)(?:-[\w.-]+)?(?:@.+)?$/.exec(image ?? '') ?? []
  if (image === undefined || repository === undefined || version === undefined) return []

  const matching = ADVISORIES.filter((each) => each.repository.test(repository) && each.versions.test(version))
  return findingsOf(service, matching, image)
}

function findingsOf(service: string, advisories: readonly Advisory[], found: string): Finding[] {
  return advisories.map(({ application, detail, remedy }, index) => ({
    id: `advisory/${service}/${index}`,
    cause: 'image-advisory',
    severity: 'info',
    service,
    title: `${service} may run a vulnerable release of ${application} (${found})`,
    detail,
    remedy,
  }))
}
