import{aL as k,am as w,p as r,af as j,X as y,b1 as E,g as f,b2 as m,aP as T,aY as u,b3 as d,aw as p,ac as I,a$ as h}from"./index-B3A1MNx4.js";const g=t=>`ci-${t}`;async function b(t,a,i,s,e){const o=`identity/entity/name/${a}`;await t.create(`the entity ${a}`,o,{});const[{id:n},{accessor:$}]=await Promise.all([f(o),f(`sys/auth/${s}`)]);await r(`sys/grants/entity/id/${n}`,{grants:i}),await r("identity/entity-alias",{name:e,canonical_id:n,mount_accessor:$})}async function N(t,a,i){await w(m(a),`The machine ${a}`);const{wrapping_token:s}=await t.make(`the machine ${a}`,()=>T(a,{policies:[i]}),()=>r(`${m(a)}/remove`).catch(o=>{if(!y(o,404))throw o})),e=await r("sys/wrapping/unwrap",{token:s});return{roleId:e.role_id,secretId:e.secret_id}}function S({platform:t,repository:a,branch:i,audience:s}){const e=t==="github"?"repository":"project_path",o=t==="github"?{ref:`refs/heads/${i}`}:{ref:i,ref_type:"branch"};return{role_type:"jwt",user_claim:e,bound_audiences:[s],bound_claims_type:"string",bound_claims:{[e]:a,...i?o:{}},token_ttl:"10m",token_max_ttl:"1h"}}async function O(t,a,i,s){const e=g(a);if((await k("auth")).some(({path:n})=>n===`${e}/`))throw new Error(`The auth method ${e} already exists. Choose another name.`);await w(`identity/entity/name/${e}`,`The entity ${e}`),await t.make(`the auth method ${e}`,()=>r(`sys/auth/${e}`,{type:"jwt",description:`CI jobs of ${s.repository}`}),()=>j(`sys/auth/${e}`));const o={oidc_discovery_url:s.issuer,...s.issuerCa?{oidc_discovery_ca_pem:s.issuerCa}:{}};await r(`auth/${e}/config`,o).catch(n=>{throw y(n,400)?new Error(`${E(n)}
Check the issuer and its certificate authority under More settings.`):n}),await b(t,e,i,e,s.repository),await r(`auth/${e}/role/${a}`,S(s))}const l="secret.json",_=(t,a)=>t.replace(/^/gm," ".repeat(a)),c=(...t)=>t.filter(Boolean).join(`
`);function q({address:t,namespace:a,caCertificate:i},s){const e=c(`address = ${h(t)}`,a&&`namespace = ${h(a)}`,i&&`ca_cert = "${p}"`),o=`vault {
${_(e,2)}
}

auto_auth {
  method "approle" {
    config = {
      role_id_file_path   = "role-id"
      secret_id_file_path = "secret-id"

      # Keep the secret ID, so that the agent can log in after a restart.
      remove_secret_id_file_after_reading = false
    }
  }

  sink "file" {
    config = {
      path = "token"
      mode = 0600
    }
  }
}
`;if(!s)return o;const n=s.versioned?".Data.data":".Data",$=`{{ with secret ${JSON.stringify(s.apiPath)} }}{{ ${n} | toJSONPretty }}{{ end }}`;return`${o}
template {
  destination = "${l}"
  perms       = "0600"
  contents    = ${h($)}
}
`}const R=t=>c("chmod 600 secret-id","caveau agent -config=agent.hcl -exit-after-auth",t?`cat ${l}`:"ls -l token");function C(t,a,i){const s=o=>u(`${t.address}/v1/${I((t.namespace&&`${t.namespace}/`)+o)}`),e=`curl -sS --fail-with-body${t.caCertificate&&` --cacert ${p}`}`;return c(t.caCertificate&&`echo ${u(t.caCertificate)} >${p}`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${u(a)} "$jwt" |`,`  ${e} --data @- ${s(`auth/${g(a)}/login`)}) ||`,'  { echo "$login"; exit 1; }','token=$(printf %s "$login" | jq -r .auth.client_token)',i?c(`printf 'X-Vault-Token: %s' "$token" |`,`  ${e} -H @- ${s(i.apiPath)} |`,`  jq -e ${i.versioned?".data.data":".data"} >${l}`,`jq keys ${l} # prints the names of the fields, but not their values`):'echo "Logged in."')}function v(t,a,{branch:i,audience:s},e){const o=c(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${u(`&audience=${encodeURIComponent(s)}`)} |`,"  jq -r .value)",C(t,a,e));return`on:
  push:${i&&`
    branches: [${d(i)}]`}
  workflow_dispatch:
permissions:
  id-token: write
  contents: read
jobs:
  secrets:
    runs-on: ubuntu-latest
    steps:
      - shell: bash
        run: |
${_(o,10)}
`}function D(t,a,{branch:i,audience:s},e){return`read-secrets:
  image: alpine${i&&`
  rules:
    - if: ${d(`$CI_COMMIT_BRANCH == ${JSON.stringify(i)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${d(s)}
  before_script:
    - apk add curl jq
  script:
    - |
${_(c("jwt=$CAVEAU_ID_TOKEN",C(t,a,e)),6)}
`}export{D as a,O as b,g as c,q as d,R as e,N as f,v as g};
