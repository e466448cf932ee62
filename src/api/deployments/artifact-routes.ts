import { ARTIFACTS, DEPLOYED_IMAGES, LAYERS, SEGMENTS, UPLOAD } from '../../bundles/contract/artifact-schemas.ts'
import { Readable } from 'node:stream'
import type { ZodTypeProvider } from 'fastify-type-provider-zod'
import { z } from 'zod'
import { RpcError } from '../../base/errors.ts'
import type { UploadStatus } from '../../bundles/contract/artifact-uploads.ts'
import { coordinatorPart } from '../../base/cluster/coordinator-only.ts'
import { DIGEST } from '../../deploy/contract/deployment-schemas.ts'
import type { App } from '../server/fastify-app.ts'
import { toSnakeCase } from '../../base/json/field-names.ts'
import type { RouteNeeds } from '../http-needs.ts'
import { routesOf } from '../server/routes.ts'
import { BEGIN_UPLOAD_BODY, IMAGES_QUERY, LAYERS_QUERY, SEGMENTS_QUERY, UPLOAD_PART_QUERY } from './requests.ts'
import type { Permit } from '../../access/rights/permit.ts'
import type { Rights } from '../../access/rights/rights.ts'
import { uploaderOf } from '../../access/projects/service-rights.ts'

const BUNDLE_TYPE = 'application/octet-stream'

/** Header sent with every upload response (draft-ietf-httpbis-resumable-upload section 4.1). */
const OFFSET_HEADER = 'upload-offset'

const PARAMS = z.object({ digest: DIGEST })

/** Routes for service bundles. Coordinator only. Uploads are resumable and sent in consecutive parts. */
export function registerArtifactRoutes(app: App, needs: RouteNeeds): void {
  const route = routesOf(app, 'artifacts')
  const uploads = coordinatorPart(needs.artifacts, needs.membership, 'store service bundles')
  const requireOwn = (permit: Permit, service: string): void =>
    permit.requireBundle(service, (needs.deployments?.list([service]).length ?? 0) > 0)
  const shown = (status: UploadStatus, rights: Rights) => {
    if (status.artifact) requireOwn(rights.visible(), status.artifact.service)
    return toSnakeCase(status)
  }
  /** @throws {RpcError} P2P_ARTIFACT_UNKNOWN */
  const known = async (digest: string): Promise<UploadStatus> => {
    const status = await uploads().status(digest)
    if (status) return status
    throw new RpcError(
      'P2P_ARTIFACT_UNKNOWN',
      `Bundle ${digest.slice(0, 12)}… not found, and no upload is in progress. Start one with POST /api/artifacts`,
      { digest },
    )
  }

  route('GET /api/artifacts', {
    operationId: 'listArtifacts',
    summary: 'List stored bundles, newest first',
    response: { 200: ARTIFACTS },
    handler: async ({ rights }) => {
      const { hasService } = rights.visible()
      const artifacts = await uploads().list()
      return { artifacts: toSnakeCase(artifacts.filter(({ service }) => hasService(service))) }
    },
  })

  route('GET /api/artifacts/{digest}', {
    operationId: 'getArtifact',
    summary: 'Get a bundle or the progress of its upload',
    description: 'HEAD returns only the `Upload-Offset` header.',
    params: PARAMS,
    response: { 200: UPLOAD },
    handler: async ({ params: { digest }, rights }, reply) => {
      const status = await known(digest)
      void reply.header(OFFSET_HEADER, status.offset)
      return shown(status, rights)
    },
  })

  route('GET /api/layers', {
    operationId: 'findLayers',
    summary: 'Find out which layers of a container image are already stored',
    description: 'Upload the others with `POST /api/artifacts` and `diff_id`, before the bundle that lists them.',
    querystring: LAYERS_QUERY,
    response: { 200: LAYERS },
    handler: async ({ query }) => ({ layers: toSnakeCase(uploads().findLayers(query.diff_ids.split(','))) }),
  })

  route('GET /api/images', {
    operationId: 'listDeployedImages',
    summary: "List the images that a service, or a project's services, are deployed with",
    description:
      'A deploy keeps them until `--pull`. The base images of builds on nodes are included. Built images, and services that the caller may not deploy, are omitted.',
    querystring: IMAGES_QUERY,
    response: { 200: DEPLOYED_IMAGES },
    handler: async ({ query, rights }) => {
      const store = uploads()
      const { hasService } = rights.own()
      const ofProject = query.project === undefined ? [] : (needs.projects?.get(query.project)?.services ?? [])
      const services = [...ofProject, ...(query.service === undefined ? [] : [query.service])]
      const sources = query.project === undefined ? [] : (needs.projects?.sources(query.project) ?? [])
      const bundles = [
        ...(needs.deployments?.list(services) ?? []).map(({ deployment }) => deployment),
        ...sources.map(({ service, source }) => ({ service, artifact: source })),
      ]
      const images = []
      for (const { service, artifact } of bundles.filter((each) => hasService(each.service)))
        for (const image of await store.findImages(artifact)) images.push({ service, ...image })
      return { images }
    },
  })

  route('GET /api/segments', {
    operationId: 'findSegments',
    summary: "List the segments of a service's newest bundle",
    description: 'The next version can then be uploaded as a patch, which refers to the segments that are unchanged.',
    querystring: SEGMENTS_QUERY,
    response: { 200: SEGMENTS },
    handler: async ({ query, rights }) => {
      requireOwn(rights.own(), query.service)
      const base = await uploads().findBase(query.service)
      return base ? { base: toSnakeCase(base) } : {}
    },
  })

  route('POST /api/artifacts', {
    operationId: 'beginUpload',
    summary: 'Start or resume a bundle upload',
    description:
      'If the bundle already exists, the response has status 200 and includes `artifact`. Otherwise the status is 201, and you should send the bytes from `offset` onwards with `PUT /api/artifacts/{digest}`, in one or more parts.',
    body: BEGIN_UPLOAD_BODY,
    response: { 200: UPLOAD, 201: UPLOAD },
    handler: async ({ body: { digest, size_bytes: sizeBytes, diff_id: diffId }, rights }, reply) => {
      const status = await uploads().begin({ digest, sizeBytes, ...(diffId && { diffId }), ...uploaderOf(rights) })
      void reply.header(OFFSET_HEADER, status.offset)
      return reply.code(status.artifact || status.layer ? 200 : 201).send(shown(status, rights))
    },
  })

  // This route streams its body, so the usual size limit does not apply. The body is limited instead by the size that the client declared when
  // it started the upload.
  void app.register(async (plugin) => {
    const subApp: App = plugin.withTypeProvider<ZodTypeProvider>()
    subApp.removeAllContentTypeParsers()
    subApp.addContentTypeParser(BUNDLE_TYPE, (_request, payload, done) => done(null, payload))
    routesOf(subApp, 'artifacts')('PUT /api/artifacts/{digest}', {
      operationId: 'uploadPart',
      summary: 'Upload part of a bundle; the bundle is verified after the last part',
      description: `Send the body as \`${BUNDLE_TYPE}\`. If the connection drops, the bytes received so far are kept, so you can query the offset and resume. Once all bytes are uploaded, sending an empty part verifies the bundle again.`,
      params: PARAMS,
      querystring: UPLOAD_PART_QUERY,
      response: { 200: UPLOAD },
      handler: async (request, reply) => {
        const { digest } = request.params
        await known(digest)
        const body: unknown = request.body
        const source = body instanceof Readable ? body : Readable.from([])
        let status = await uploads().append(digest, request.query.offset, source)
        if (status.offset === status.sizeBytes && !status.artifact) {
          status = await uploads().commit(digest, (service) => requireOwn(request.rights.own(), service))
        }
        void reply.header(OFFSET_HEADER, status.offset)
        return shown(status, request.rights)
      },
    })
  })
}
