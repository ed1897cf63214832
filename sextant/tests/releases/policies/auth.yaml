# Each token is NAME-has-this-token-in-tests.
credentials:
  - name: operator
    token_sha256: "1b2138cca667e39a95f3fa5326f14e5ee284137cf5d101480479a6a3dc565350"
    tenants: "*"
    rights: [read, write, admin]
  - name: shop
    token_sha256: "c8c2a29bc5e609f42926955067658bb7b8bb11a85aafaee8bd8f3aeb01c564e2"
    tenants: [alpha]
    rights: [read, write, admin]
    team: retail
    scope: [{namespace_labels: {team: shop}}]
  - name: bank
    token_sha256: "04823d97abade20a2234763b269058c348003b12c9693e1b7d036836f2192b86"
    tenants: [alpha]
    rights: [read, write, admin]
    team: finance
    scope: [{cluster: eu, namespace: bank}]
groups:
  - name: sellers
    tenants: [alpha]
    rights: [read]
    team: retail
    scope: [{namespace_labels: {team: shop}}]
oidc:
  issuer: http://127.83.88.4:19443
  client_id: sextant
  token_lifetime: 365d
