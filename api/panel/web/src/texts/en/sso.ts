import areas from './areas'

export default {
  title: areas.sso.title,
  about: 'Users sign in through an OpenID Connect (OIDC) provider, and get roles by their groups.',
  none: 'There are no providers yet. Register debvisor as a client at your provider, then add the provider here.',
  create: 'New provider',
  delete: 'Delete',
  deleteTitle: (name: string) => `Delete provider ${name}`,
  deleteAbout: 'Its users are signed out.',
  deleted: (name: string) => `Provider ${name} deleted.`,
  name: 'Name',
  issuer: 'Issuer URL',
  client: 'Client ID',
  redirect: 'Redirect URL',
  redirectNone: 'None: only the command line can sign in',
  grants: 'Roles by group',
  grant: (n: number) => `Grant ${n}`,
  granted: (group: string, roles: string, where: string) => `Group ${group}: ${roles}, ${where}`,
  group: 'Group',
  roles: 'Roles',
  tenants: 'Tenants',
}
