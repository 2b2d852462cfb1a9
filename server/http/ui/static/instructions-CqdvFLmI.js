import{aG as T,p as d,g as _,a9 as W,aI as m,aN as C,ap as $,aL as f,a6 as j,u as i,aq as l,S as w,ao as L,d as I,b as A,H as R,K,Q as N,n as M,aO as J,Y as V}from"./index-CdxIIUYg.js";import{r as B}from"./changes-C1OR8oaL.js";const g="approle",S=e=>`ci-${e}`,q=e=>`machine-${e}`;async function F(e,n,s,t,a){const o=`identity/entity/name/${n}`;await e.create(`the entity ${n}`,o,{});const[{id:r},{accessor:c}]=await Promise.all([_(o),_(`sys/auth/${t}`)]);await d(`sys/grants/entity/id/${r}`,{grants:s}),await d("identity/entity-alias",{name:a,canonical_id:r,mount_accessor:c})}async function ce(e,n,s){(await T("auth","approle")).some(({path:r})=>r===`${g}/`)||await d(`sys/auth/${g}`,{type:"approle"});const t=`auth/${g}/role/${n}`;await e.create(`the AppRole ${n}`,t,{token_ttl:"1h",token_max_ttl:"24h"});const{role_id:a}=await _(`${t}/role-id`);await F(e,q(n),s,g,a);const{secret_id:o}=await d(`${t}/secret-id`);return{roleId:a,secretId:o}}function H({platform:e,repository:n,branch:s,audience:t}){const a=e==="github"?"repository":"project_path",o=e==="github"?{ref:`refs/heads/${s}`}:{ref:s,ref_type:"branch"};return{role_type:"jwt",user_claim:a,bound_audiences:[t],bound_claims_type:"string",bound_claims:{[a]:n,...s?o:{}},token_ttl:"10m",token_max_ttl:"1h"}}async function le(e,n,s,t){const a=S(n);if((await T("auth")).some(({path:o})=>o===`${a}/`))throw new Error(`The auth method ${a} already exists. Choose another name.`);await B(`identity/entity/name/${a}`,`The entity ${a}`),await e.make(`the auth method ${a}`,()=>d(`sys/auth/${a}`,{type:"jwt",description:`CI jobs of ${t.repository}`}),()=>W(`sys/auth/${a}`)),await d(`auth/${a}/config`,{oidc_discovery_url:t.issuer}),await F(e,a,s,a,t.repository),await d(`auth/${a}/role/${n}`,H(t))}const k="secret.json",D="secrets.env",E=(e,n)=>e.replace(/^/gm," ".repeat(n)),p=(...e)=>e.filter(Boolean).join(`
`),P=({envFields:e})=>e?D:k;function Q(e,n,s){const t=a=>`${a.replace(/[^\w.]|^$/g,"_")}={{ template "quoted" index ${n} ${f(a)} }}`;return String.raw`<<EOF
{{ define "quoted" -}}
{{ if eq (toJSON .) "null" }}{{ sprig_fail "a field is missing from the secret" }}{{ end -}}
"{{ print . | regexReplaceAll "[\\\\\"$]" "\\$0" }}"
{{- end -}}
{{ with secret ${f(e)} -}}
${s.map(t).join(`
`)}
{{- end }}
EOF`}function Y({address:e,namespace:n,caCertificate:s},t){const a=p(`address = ${f(e)}`,n&&`namespace = ${f(n)}`,s&&`ca_cert = "${$}"`),o=`vault {
${E(a,2)}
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
`;if(!t)return o;const r=t.versioned?".Data.data":".Data",c=`{{ with secret ${JSON.stringify(t.apiPath)} }}{{ ${r} | toJSONPretty }}{{ end }}`,b=t.envFields?`
template_config {
  exit_on_retry_failure = true
}
`:"";return`${o}${b}
template {
  destination = "${P(t)}"
  perms       = "0600"
  contents    = ${t.envFields?Q(t.apiPath,r,t.envFields):f(c)}
}
`}const z=e=>p("chmod 600 secret-id","caveau agent -config=agent.hcl -exit-after-auth",e?`cat ${P(e)}`:"ls -l token");function U(e,n,s){const t=o=>m(`${e.address}/v1/${j((e.namespace&&`${e.namespace}/`)+o)}`),a=`curl -sS --fail-with-body${e.caCertificate&&` --cacert ${$}`}`;return p(e.caCertificate&&`echo ${m(e.caCertificate)} >${$}`,`login=$(printf '{"role": "%s", "jwt": "%s"}' ${m(n)} "$jwt" |`,`  ${a} --data @- ${t(`auth/${S(n)}/login`)}) ||`,'  { echo "$login"; exit 1; }','token=$(printf %s "$login" | jq -r .auth.client_token)',s?p(`printf 'X-Vault-Token: %s' "$token" |`,`  ${a} -H @- ${t(s.apiPath)} |`,`  jq -e ${s.versioned?".data.data":".data"} >${k}`,`jq keys ${k} # prints the names of the fields, but not their values`):'echo "Logged in."')}function G(e,n,{branch:s,audience:t},a){const o=p(`jwt=$(printf 'Authorization: Bearer %s' "$ACTIONS_ID_TOKEN_REQUEST_TOKEN" |`,`  curl -sSf -H @- "$ACTIONS_ID_TOKEN_REQUEST_URL"${m(`&audience=${encodeURIComponent(t)}`)} |`,"  jq -r .value)",U(e,n,a));return`on:
  push:${s&&`
    branches: [${C(s)}]`}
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
${E(o,10)}
`}function X(e,n,{branch:s,audience:t},a){return`read-secrets:
  image: alpine${s&&`
  rules:
    - if: ${C(`$CI_COMMIT_BRANCH == ${JSON.stringify(s)}`)}`}
  id_tokens:
    CAVEAU_ID_TOKEN:
      aud: ${C(t)}
  before_script:
    - apk add curl jq
  script:
    - |
${E(p("jwt=$CAVEAU_ID_TOKEN",U(e,n,a)),6)}
`}const Z=`services:
  app:
    image: nginx:alpine
    restart: unless-stopped
    env_file: ${D}
`,ee=e=>`cat >${e} <<EOF
[Unit]
Description=Docker Compose with secrets from Caveau
Wants=network-online.target docker.service
After=network-online.target docker.service caveau.service

[Service]
User=$(id -un)
WorkingDirectory=$PWD
ExecStartPre="$(command -v caveau)" agent -config=agent.hcl -exit-after-auth
ExecStart=/usr/bin/env docker compose up -d
RemainAfterExit=yes
Restart=on-failure
RestartSec=15

[Install]
WantedBy=multi-user.target
EOF`;function te({roleName:e}){const n=m(`compose-${e}.service`);return i(w,{children:[i("h3",{children:"Start the service at boot"}),i(l,{label:"compose.yaml",fileName:"compose.yaml",text:Z,children:["Add the ",i("code",{children:"env_file"})," line to your own service, or try this example. Each field of the secret becomes an environment variable. To rename or add a variable, edit its line in ",i("code",{children:"agent.hcl"}),"."]}),i(l,{label:"Unit command",text:ee(n),children:["Run this command in the same directory, as root or as a user who may run ",i("code",{children:"docker"}),"."]}),i(l,{label:"Start commands",text:`sudo install -m 644 ${n} /etc/systemd/system/
sudo systemctl enable --now ${n}`,children:["The service now gets its secrets at every boot. After you change the secret, run"," ",i("code",{children:["sudo systemctl restart ",n]}),"."]})]})}function ne(e,n){const s=Object.keys(e).filter(a=>a.endsWith("/")?n.startsWith(a):n===a),[t]=s.sort((a,o)=>o.length-a.length);return t!==void 0&&e[t]!=="writer"}async function ae(e){const n=async t=>t.endsWith("/")?(await M(J({folder:t}))??[]).map(a=>a.path):[t],s=(await Promise.all(Object.keys(e).map(n))).flat();return[...new Set(s)].filter(t=>ne(e,t)).sort()}function de({role:e,grants:n,kvs:s}){const[t,a]=L(),[o,r]=I(""),c=A(()=>ae(n).catch(()=>[]),[]);return i(N,{query:c,children:b=>{const x=b.filter(u=>!("appRole"in e&&u.includes("?"))),h=o||x[0],y=s.find(u=>h?.startsWith(u.path)),v=y&&h?{apiPath:y.apiPath("data",h.slice(y.path.length)),versioned:y.versioned}:void 0;return i(w,{children:[i("p",{role:"status",children:["The role ",e.name," is ready. To change its access later, edit the grants of the entity"," ","appRole"in e?q(e.name):S(e.name)," on the Users page."]}),h?i(R,{label:"Secret to read",value:h,options:x.map(u=>[u,u]),onValueChange:r}):i("p",{class:"quiet",children:["No secret was found for the role to read, so this configuration only logs in. Store one in another tab, and then ",i(K,{label:"Search again",onClick:c.reload})]}),a,"appRole"in e?i(ie,{roleName:e.name,server:t,credentials:e.appRole,secret:v},h):e.ci.platform==="github"?i(l,{label:"secrets.yml",fileName:"secrets.yml",text:G(t,e.name,e.ci,v),children:["Save this workflow in ",i("code",{children:".github/workflows/"}),", and push it to test the login. The runner must be able to reach this server."]}):i(l,{label:".gitlab-ci.yml",text:X(t,e.name,e.ci,v),children:["Add this job to ",i("code",{children:".gitlab-ci.yml"}),", and push it to test the login. The runner must be able to reach this server."]})]})}})}async function se({apiPath:e,versioned:n}){const s=await _(j(e));return Object.entries(n?s.data:s).flatMap(([t,a])=>typeof a=="object"?[]:[t])}function ie({roleName:e,secret:n,...s}){const[t,a]=I("compose"),o=A(async()=>n?se(n).catch(()=>[]):[],[]);if(!n)return i(O,{...s,secret:n});const r=t==="compose";return i(N,{query:o,children:c=>i(w,{children:[i(R,{label:"Use the secret in",value:t,options:[["compose","A Docker Compose service"],["json","A JSON file"]],onValueChange:a}),r&&!c.length?i("p",{class:"quiet",children:"The secret's fields could not be read, so agent.hcl uses “password” as an example."}):null,i(O,{...s,secret:r?{...n,envFields:c.length?c:["password"]}:n}),r?i(te,{roleName:e}):null]})})}function O({server:e,credentials:{roleId:n,secretId:s},secret:t}){return V(!0,"Leave this page? The secret ID will not be shown again."),i(w,{children:[i("p",{children:["Install Caveau on the machine, and save these files in"," ",t?.envFields?"the directory of your Compose project":"one directory",". Keep them and the agent's output out of version control."]}),i(l,{label:"role-id",text:n}),i(l,{label:"secret-id",text:s,secrets:[s],children:"The secret ID is the machine's password. It is shown only once, and it does not expire."}),e.caCertificate?i(l,{label:$,fileName:$,text:e.caCertificate,hideText:!0}):null,i(l,{label:"agent.hcl",fileName:"agent.hcl",text:Y(e,t)}),i(l,{label:"Test commands",text:z(t),children:["Run these commands in that directory. Without ",i("code",{children:"-exit-after-auth"}),", the agent keeps running and keeps its files up to date."]})]})}export{O as A,de as I,le as a,ce as c,q as m};
