import { z } from 'zod'
import { describe } from '../../base/json/schema-docs.ts'
import { PROJECT_NAME } from '../../deploy/contract/deployment-schemas.ts'
import { NEW_FILE } from '../../pushes/contract/stored-file.ts'

/** Starts the name of each template of the catalogue, so that none can pose as a built-in one. */
export const CATALOGUE_PREFIX = 'catalogue/'
export const CATALOGUE_TEMPLATES_MAX = 2_000
/** The time limit for fetching and reading a catalogue. */
export const TOOL_MS_MAX = 120_000
/** The role that the hosts of a converted template require, because many applications make their first visitor the admin. */
export const TEMPLATE_LOGIN = 'operator'
export const LOGIN_NOTE =
  'Only operators of the cluster can open the site. Create its admin or change its default password. Then, to make it public, set "x-p2p-login: none" in compose.yaml and deploy again'

const TEMPLATE = z.object({
  name: z.string().max(100),
  title: z.string().max(100),
  description: z.string().max(300),
  tested: describe(
    z.enum(['yes', 'stand-in', 'no']),
    "`stand-in`: the tests run the application from Debian's or conda-forge's package, in place of its official image",
  ),
})

export const CATALOGUE = z.object({
  url: z.string(),
  commit: z.string().regex(/^[\da-f]{40}$/),
  templates: z.array(TEMPLATE).max(CATALOGUE_TEMPLATES_MAX),
})

export const CATALOGUE_REQUEST = z.strictObject({
  url: describe(z.string().max(1_000), "A public git repository in the format of Dokploy's templates"),
  commit: describe(
    z
      .string()
      .regex(/^[\da-f]{40}$/, 'must be a full commit hash of 40 digits')
      .optional(),
    'By default, the current head',
  ),
})

export const TEMPLATES = z.object({
  templates: z.array(TEMPLATE),
  catalogue: CATALOGUE.omit({ templates: true }).optional(),
})

export const TEMPLATE_REQUEST = z.strictObject({
  template: z.string().max(100),
  project: PROJECT_NAME,
  host: describe(z.string().max(253).optional(), 'By default, PROJECT.DOMAIN'),
  domain: describe(z.string().max(253).optional(), "By default, the cluster's default domain"),
})

const VALUES = z.record(z.string().regex(/^[A-Z]\w*$/), z.string())

export const RENDERED_TEMPLATE = NEW_FILE.extend({
  secrets: describe(VALUES, 'New values for the secrets that the files name'),
  passwords: describe(z.array(z.string()), 'The secrets that a user may need in order to sign in'),
})

export const TEMPLATE_PROJECT = z.object({
  passwords: describe(VALUES, 'The new passwords that a user may need. No other response contains them'),
  notes: describe(z.array(z.string()).optional(), 'How to sign in'),
  reused: describe(z.array(z.string()), 'The secrets that existed already, and keep their values'),
})

export type TemplateSummary = z.infer<typeof TEMPLATE>
export type Catalogue = z.infer<typeof CATALOGUE>
export type CatalogueRequest = z.infer<typeof CATALOGUE_REQUEST>
export type TemplateRequest = z.infer<typeof TEMPLATE_REQUEST>
export type RenderedTemplate = z.infer<typeof RENDERED_TEMPLATE>

/** Without `request`, the tool lists the catalogue. */
export interface ToolInput extends CatalogueRequest {
  request?: TemplateRequest
  /** The project's secrets that exist already. Data may depend on them, so they are reused. */
  existing?: Record<string, string>
}

/** Leader only. Every method may throw P2P_DEPLOY_INVALID or P2P_DEPLOY_REFUSED. */
export interface Templates {
  list(): Promise<z.infer<typeof TEMPLATES>>
  /** Replaces the current catalogue. */
  connect(request: CatalogueRequest): Promise<Catalogue>
  disconnect(): Promise<void>
  /** Stores nothing. */
  render(request: TemplateRequest): Promise<RenderedTemplate>
  /** Stores the secrets, and the files as a draft that waits for approval. */
  create(request: TemplateRequest, by: string): Promise<z.infer<typeof TEMPLATE_PROJECT>>
}
