#define _GNU_SOURCE
#include "CProcess.h"

#include <arpa/inet.h>
#include <errno.h>
#include <ifaddrs.h>
#include <limits.h>
#include <linux/rtnetlink.h>
#include <net/if.h>
#include <netinet/icmp6.h>
#include <netinet/if_ether.h>
#include <netpacket/packet.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

/* Closes a descriptor. Returns 0 after a success, and otherwise the errno of the previous call. */
static int finish(int descriptor, bool has_succeeded) {
    int error = has_succeeded ? 0 : errno;
    close(descriptor);
    return error;
}

static int ask_device(const char *device, unsigned long question, struct ifreq *answer) {
    memset(answer, 0, sizeof *answer);
    strncpy(answer->ifr_name, device, IFNAMSIZ - 1);
    int any = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    return any < 0 ? errno : finish(any, ioctl(any, question, answer) == 0);
}

int holdfast_check_link(const char *device) {
    struct ifreq link;
    int error = ask_device(device, SIOCGIFFLAGS, &link);
    return error ? error : link.ifr_flags & IFF_RUNNING ? 0 : ENETDOWN;
}

static void add_attribute(struct nlmsghdr *message, int type, const void *value, size_t size) {
    struct rtattr *attribute = (struct rtattr *)((char *)message + message->nlmsg_len);
    *attribute = (struct rtattr){.rta_len = RTA_LENGTH(size), .rta_type = type};
    memcpy(RTA_DATA(attribute), value, size);
    message->nlmsg_len += RTA_SPACE(size);
}

/* Sends one request of rtnetlink(7), and returns its result. */
static int request(int type, int flags, unsigned index, const unsigned char *address, size_t size, int prefix, unsigned seconds) {
    bool is_ipv6 = size == 16;
    struct {
        struct nlmsghdr header;
        struct ifaddrmsg body;
        char attributes[64];
    } message = {
        .header = {.nlmsg_len = NLMSG_SPACE(sizeof message.body), .nlmsg_type = type, .nlmsg_flags = NLM_F_REQUEST | NLM_F_ACK | flags},
        /* The lease already excludes duplicates. While the kernel looks for them, the service could not bind the address. */
        .body = {.ifa_family = is_ipv6 ? AF_INET6 : AF_INET, .ifa_prefixlen = prefix, .ifa_flags = is_ipv6 ? IFA_F_NODAD : 0, .ifa_index = index},
    };
    /* The host's own connections avoid an IPv6 address that is not preferred, so they survive its move. */
    struct ifa_cacheinfo lifetimes = {.ifa_prefered = is_ipv6 ? 0 : seconds, .ifa_valid = seconds};
    add_attribute(&message.header, IFA_LOCAL, address, size);
    if (seconds) add_attribute(&message.header, IFA_CACHEINFO, &lifetimes, sizeof lifetimes);
    /* If the host has a route to the same IPv6 network with the same metric, the kernel gives it the lifetime of this address. So use a
       metric that is higher than those of network managers. */
    uint32_t metric = 1 << 20;
    if (seconds && is_ipv6) add_attribute(&message.header, IFA_RT_PRIORITY, &metric, sizeof metric);

    struct {
        struct nlmsghdr header;
        struct nlmsgerr result;
    } reply;
    int kernel = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, NETLINK_ROUTE);
    if (kernel < 0) return errno;
    int error = finish(kernel, send(kernel, &message, message.header.nlmsg_len, 0) > 0 && recv(kernel, &reply, sizeof reply, 0) > 0);
    return error ? error : -reply.result.error;
}

int holdfast_add_address(const char *device, const unsigned char *address, size_t size, int prefix, unsigned seconds, bool *is_new) {
    unsigned index = if_nametoindex(device);
    int error = request(RTM_NEWADDR, NLM_F_CREATE | NLM_F_EXCL, index, address, size, prefix, seconds);
    *is_new = error == 0;
    return error == EEXIST ? request(RTM_NEWADDR, NLM_F_CREATE | NLM_F_REPLACE, index, address, size, prefix, seconds) : error;
}

static const unsigned char *bytes_of(const struct sockaddr *address) {
    if (address->sa_family == AF_INET6) return ((const struct sockaddr_in6 *)address)->sin6_addr.s6_addr;
    return (const unsigned char *)&((const struct sockaddr_in *)address)->sin_addr;
}

int holdfast_remove_address(const unsigned char *address, size_t size) {
    struct ifaddrs *all;
    if (getifaddrs(&all) != 0) return errno;
    int result = 0;
    for (struct ifaddrs *entry = all; entry; entry = entry->ifa_next) {
        if (!entry->ifa_addr || entry->ifa_addr->sa_family != (size == 16 ? AF_INET6 : AF_INET)) continue;
        if (memcmp(bytes_of(entry->ifa_addr), address, size) != 0) continue;
        int prefix = 0;
        for (size_t i = 0; i < size; i++) prefix += __builtin_popcount(bytes_of(entry->ifa_netmask)[i]);
        int error = request(RTM_DELADDR, 0, if_nametoindex(entry->ifa_name), address, size, prefix, 0);
        if (error != 0 && error != EADDRNOTAVAIL) result = error;
    }
    freeifaddrs(all);
    return result;
}

static int socket_for_announcements(size_t size) {
    int flags = SOCK_CLOEXEC | SOCK_NONBLOCK;
    return size == 16 ? socket(AF_INET6, SOCK_RAW | flags, IPPROTO_ICMPV6) : socket(AF_PACKET, SOCK_DGRAM | flags, 0);
}

int holdfast_check_address_rights(const unsigned char *address, size_t size) {
    /* The kernel checks the rights before it looks for the device, which does not exist. */
    int error = request(RTM_DELADDR, 0, INT_MAX, address, size, 0, 0);
    if (error != ENODEV) return error;
    int raw = socket_for_announcements(size);
    return raw < 0 ? errno : finish(raw, true);
}

/* An ARP announcement of RFC 5227. */
static void announce_ipv4(int raw, unsigned index, const unsigned char *address, const void *hardware) {
    struct ether_arp packet = {.ea_hdr = {htons(ARPHRD_ETHER), htons(ETH_P_IP), ETH_ALEN, 4, htons(ARPOP_REQUEST)}};
    memcpy(packet.arp_sha, hardware, ETH_ALEN);
    memcpy(packet.arp_spa, address, 4);
    memcpy(packet.arp_tpa, address, 4);
    struct sockaddr_ll all = {.sll_family = AF_PACKET, .sll_protocol = htons(ETH_P_ARP), .sll_ifindex = index, .sll_halen = ETH_ALEN};
    memset(all.sll_addr, 0xFF, ETH_ALEN);
    sendto(raw, &packet, sizeof packet, 0, (struct sockaddr *)&all, sizeof all);
}

/* An unsolicited neighbour advertisement of RFC 4861, section 7.2.6. */
static void announce_ipv6(int raw, unsigned index, const unsigned char *address, const void *hardware) {
    struct {
        struct nd_neighbor_advert advertisement;
        struct nd_opt_hdr option;
        char hardware[ETH_ALEN];
    } packet = {.option = {ND_OPT_TARGET_LINKADDR, 1}};
    packet.advertisement.nd_na_type = ND_NEIGHBOR_ADVERT;
    packet.advertisement.nd_na_flags_reserved = ND_NA_FLAG_OVERRIDE;
    memcpy(&packet.advertisement.nd_na_target, address, 16);
    memcpy(packet.hardware, hardware, ETH_ALEN);
    int hops = 255;
    setsockopt(raw, IPPROTO_IPV6, IPV6_MULTICAST_HOPS, &hops, sizeof hops);
    struct sockaddr_in6 all = {.sin6_family = AF_INET6, .sin6_scope_id = index};
    inet_pton(AF_INET6, "ff02::1", &all.sin6_addr);
    sendto(raw, &packet, sizeof packet, 0, (struct sockaddr *)&all, sizeof all);
}

void holdfast_announce_address(const char *device, const unsigned char *address, size_t size) {
    struct ifreq link;
    if (ask_device(device, SIOCGIFHWADDR, &link) != 0 || link.ifr_hwaddr.sa_family != ARPHRD_ETHER) return;
    int raw = socket_for_announcements(size);
    if (raw < 0) return;
    (size == 16 ? announce_ipv6 : announce_ipv4)(raw, if_nametoindex(device), address, link.ifr_hwaddr.sa_data);
    close(raw);
}
