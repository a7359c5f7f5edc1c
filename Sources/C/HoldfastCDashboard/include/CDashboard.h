// The contents of the dashboard's files, as null-terminated UTF-8.
extern const unsigned char *const dashboard_index_html;
extern const unsigned char *const dashboard_style_css;
extern const unsigned char *const dashboard_icon_svg;
extern const unsigned char *const dashboard_app_js;
extern const unsigned char *const dashboard_api_js;
extern const unsigned char *const dashboard_dom_js;
extern const unsigned char *const dashboard_cluster_js;
extern const unsigned char *const dashboard_leases_js;
extern const unsigned char *const dashboard_workers_js;
extern const unsigned char *const dashboard_operations_md;
extern const unsigned char *const dashboard_openapi_yaml;
