// C embeds the dashboard's files, because SwiftPM's `embedInCode` generates arrays that take half a minute to compile.
#include "CDashboard.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

const unsigned char *const dashboard_index_html = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/index.html" suffix(, 0)
};

const unsigned char *const dashboard_style_css = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/style.css" suffix(, 0)
};

const unsigned char *const dashboard_icon_svg = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/icon.svg" suffix(, 0)
};

const unsigned char *const dashboard_app_js = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/app.js" suffix(, 0)
};

const unsigned char *const dashboard_api_js = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/api.js" suffix(, 0)
};

const unsigned char *const dashboard_dom_js = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/dom.js" suffix(, 0)
};

const unsigned char *const dashboard_cluster_js = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/cluster.js" suffix(, 0)
};

const unsigned char *const dashboard_leases_js = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/leases.js" suffix(, 0)
};

const unsigned char *const dashboard_workers_js = (const unsigned char[]){
#embed "../../HoldfastController/Dashboard/Page/workers.js" suffix(, 0)
};

const unsigned char *const dashboard_operations_md = (const unsigned char[]){
#embed "../../../docs/cluster/monitoring.md" suffix(, 0)
};

const unsigned char *const dashboard_openapi_yaml = (const unsigned char[]){
#embed "../../../docs/leases/openapi.yaml" suffix(, 0)
};
