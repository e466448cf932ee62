import assert from 'node:assert/strict'
import { test } from 'node:test'
import { parse } from 'yaml'
import { PINS } from '../../../../src/base/pins.ts'
import { bucketManifest } from '../../../../src/buckets/coordinator/bucket-manifest.ts'
import { imageAdvisories, serviceAdvisories } from '../../../../src/telemetry/problems/image-advisories.ts'
import { BUILT_IN, renderBuiltIn } from '../../../../src/templates/built-in.ts'

const FORMER_IMAGES: Record<string, string> = {
  wordpress: 'wordpress:6-apache',
  gitea: 'docker.gitea.com/gitea:1.25',
  miniflux: 'miniflux/miniflux:2.2.19',
}

test("no template has an advisory, and that of its former image recommends today's", async () => {
  for (const { name } of BUILT_IN) {
    const rendered = await renderBuiltIn({ template: name, project: 'app', host: 'app.example' })
    const { image } = parse(rendered?.files[0]?.text ?? '').services.web
    assert.deepEqual(imageAdvisories('app-web', image), [])
    if (!(name in FORMER_IMAGES)) continue

    const [advisory] = imageAdvisories('app-web', FORMER_IMAGES[name])
    assert.ok(advisory?.remedy?.includes(image), name)
  }
})

test('recognises an affected version with any registry, variant or digest', () => {
  const images = [
    'docker.io/library/wordpress:6.9.4-php8.3-fpm',
    'mirror.example:5000/wordpress:7.0.1',
    `gitea/gitea:1.27.0-rootless@sha256:${'0'.repeat(64)}`,
    'miniflux/miniflux:2.3.0-distroless',
  ]
  for (const image of images) assert.equal(imageAdvisories('web', image).length, 1, image)
})

test("reports a bucket's Garage once, by its image or by the version of any copy, but not the pinned one", () => {
  const titlesOf = (image: string | undefined, ...versions: (string | undefined)[]): string[] => {
    const bucket = { copies: versions.map((version) => ({ version })) }
    return serviceAdvisories('files', { container: { image }, bucket }).map(({ title }) => title)
  }
  const former = `dxflrs/garage:v2.4.1@sha256:${'0'.repeat(64)}`
  const pinned = bucketManifest({ access: 'private' }, 'container').container?.image

  assert.deepEqual(titlesOf(former, '2.4.1'), [`files may run a vulnerable release of Garage (${former})`])
  assert.deepEqual(titlesOf(undefined, '2.5.0', '2.3.0', '2.3.0'), [
    'files may run a vulnerable release of Garage (2.3.0)',
  ])
  assert.deepEqual(titlesOf(pinned, PINS.garage.version, '2.2.0', undefined), [])
})

test('reports neither fixed versions, nor tags that received the fix, nor other images', () => {
  const images = [
    'wordpress',
    'wordpress:7.0.2',
    'wordpress:7.0.10',
    'my-wordpress:6',
    'wordpress:6/app',
    'gitea/gitea:1.27',
    'gitea/gitea:1.27.1',
    'miniflux/miniflux:2.3.1',
  ]
  for (const image of images) assert.deepEqual(imageAdvisories('web', image), [], image)
})
