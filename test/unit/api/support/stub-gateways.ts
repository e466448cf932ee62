import type {
  GatewayAdmin,
  Gateway,
  GatewayState,
  CustomCertificate,
  Host,
  HostChange,
  HostFinding,
} from '../../../../src/gateway/contract/gateway-admin.ts'

export class StubGatewayAdmin implements GatewayAdmin {
  domainGrants = { list: () => [], add: async () => {}, remove: async () => true }
  gateways = (): Gateway[] => []
  formerGateways = (): [] => []
  setGateway = async (): Promise<void> => {}
  removeGateway = async (): Promise<boolean> => true
  gatewayState = (): GatewayState => ({ state: 'running' })
  hosts = (): Host[] => []
  defaultDomain = (): undefined => undefined
  setDefaultDomain = async (): Promise<void> => {}
  certificateOf = (): undefined => undefined
  setHost = async (change: HostChange): Promise<Host> => change
  openPortProblem = async (): Promise<undefined> => undefined
  certificates = (): CustomCertificate[] => []
  addCertificate = async (): Promise<CustomCertificate> => ({ names: [], issuer: '', endsMs: 0, by: '', atMs: 0 })
  removeCertificate = async (): Promise<boolean> => true
  originOf(name: string): string {
    return `https://${name}`
  }

  renewCertificate = (): boolean => true
  async routes() {
    return { routes: [], spanMs: 0, missing: [] }
  }

  check = async (): Promise<HostFinding[]> => []
  removeHost = async (): Promise<boolean> => true
}
